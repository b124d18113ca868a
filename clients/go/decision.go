package tidegate

import (
	"math"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"tidegate.dev/go/tidegate/proto/commonv1"
	"tidegate.dev/go/tidegate/proto/decisionv1"
)

// Effect is the outcome of policy evaluation.
type Effect string

// The effects of a decision.
const (
	EffectAllow        Effect = "allow"
	EffectImplicitDeny Effect = "implicit_deny"
	EffectExplicitDeny Effect = "explicit_deny"
)

// Decision is the result of an authorization request.
type Decision struct {
	Effect Effect
	// Message is the access denied message. Unless Request.IncludeMessage is set, it is empty if
	// policies denied the request.
	Message string
	// PolicyType is the type of policy that denied the request.
	PolicyType string
	// Statements are the policy statements that determined the effect.
	Statements []Statement
	// Quarantine is the quarantine that denied the request regardless of policies, if any.
	Quarantine *Quarantine
	Metadata
}

// Allowed reports whether the request is allowed.
func (d Decision) Allowed() bool { return d.Effect == EffectAllow }

// Statement identifies a policy statement.
type Statement struct {
	// Policy is the policy's ARN, or a path such as user/NAME/POLICY for an inline policy.
	Policy string
	// Index is the zero-based index of the statement.
	Index int
	Sid   string
	// Line and Column are the one-based position in the policy document.
	Line, Column int
}

// Quarantine is a quarantine that covers the principal.
type Quarantine struct {
	ID     string
	Reason string
	// Expires is the zero time if the quarantine lasts until it is lifted.
	Expires time.Time
}

// UnknownStaleness is the staleness of a node that has not synced with the home region yet. It
// exceeds every bound.
const UnknownStaleness = time.Duration(math.MaxInt64)

// Metadata describes the freshness and origin of a response.
type Metadata struct {
	// Token is the consistency token of the state that was read.
	Token string
	// Staleness is an upper bound on the age of that state, or [UnknownStaleness].
	Staleness time.Duration
	Node      string
	Region    string
	// DecisionID identifies the response in logs and traces.
	DecisionID string
}

// Explanation is a decision with its reasons.
type Explanation struct {
	Decision
	// Text is the human-readable explanation.
	Text string
	// MissingKeys are the condition keys that policies refer to but the request lacks.
	MissingKeys []string
}

// Result is the outcome of one request in a batch. If Err is set, Decision is the zero value.
type Result struct {
	Decision Decision
	Err      error
}

func toStaleness(bound *durationpb.Duration) time.Duration {
	if bound == nil {
		return UnknownStaleness
	}
	return bound.AsDuration()
}

func toMetadata(message *commonv1.ConsistencyMetadata) Metadata {
	return Metadata{
		Token:      message.GetToken(),
		Staleness:  toStaleness(message.GetStalenessBound()),
		Node:       message.GetNode(),
		Region:     message.GetRegion(),
		DecisionID: message.GetDecisionId(),
	}
}

func decisionError(message *decisionv1.DecisionError) *Error {
	reason := Reason(strings.TrimPrefix(message.GetReason().String(), "ERROR_REASON_"))
	return &Error{Reason: reason, Message: message.GetMessage(), Retryable: message.GetRetryable()}
}

func toDecision(
	message *decisionv1.Decision, metadata *commonv1.ConsistencyMetadata,
) (Decision, *Error) {
	if failure := message.GetError(); failure != nil {
		return Decision{}, decisionError(failure)
	}
	var effect Effect
	switch message.GetEffect() {
	case decisionv1.Effect_EFFECT_ALLOW:
		effect = EffectAllow
	case decisionv1.Effect_EFFECT_IMPLICIT_DENY:
		effect = EffectImplicitDeny
	case decisionv1.Effect_EFFECT_EXPLICIT_DENY:
		effect = EffectExplicitDeny
	default:
		return Decision{}, newError(ReasonInvalidResponse, "unknown effect %v", message.GetEffect())
	}
	decision := Decision{
		Effect:     effect,
		Message:    message.Message,
		PolicyType: message.PolicyType,
		Metadata:   toMetadata(metadata),
	}
	for _, s := range message.Statements {
		decision.Statements = append(decision.Statements, Statement{
			Policy: s.Policy, Index: int(s.Index), Sid: s.Sid,
			Line: int(s.Line), Column: int(s.Column),
		})
	}
	if q := message.Quarantine; q != nil {
		decision.Quarantine = &Quarantine{ID: q.QuarantineId, Reason: q.Reason}
		if q.ExpireDate != nil {
			decision.Quarantine.Expires = q.ExpireDate.AsTime()
		}
	}
	return decision, nil
}
