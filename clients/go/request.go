package tidegate

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"tidegate.dev/go/tidegate/proto/commonv1"
	"tidegate.dev/go/tidegate/proto/decisionv1"
)

// Request is the principal, action, resource and context to authorize.
type Request struct {
	// Principal is the ARN of a user or role, or a caller token. It is required unless AsCaller is
	// set, so that a missing user never gets the permissions of your service.
	Principal string
	// AsCaller selects the client's own identity as the principal.
	AsCaller bool
	// Subject is a user of your application, evaluated as a session of the role in Principal.
	Subject *Subject
	// WebIdentityToken is an OpenID Connect token whose subject is evaluated as a session of the
	// role in Principal. An empty token is an error.
	WebIdentityToken *string

	// Action is the action, such as "docs:Read".
	Action string
	// Resource is the resource's ARN, or "*". For [Client.Plan], it is the prefix of the ARNs.
	Resource string
	// Tags are the resource's tags. Policies refer to them as aws:ResourceTag/KEY.
	Tags map[string]string
	// Context contains other condition keys, each with one or more values.
	Context map[string][]string
	// AbsentKeys are your application's condition keys that no check of these resources sends.
	// [Client.Plan] fails if it depends on such a key that is neither here nor in Context. Other
	// methods ignore the field.
	AbsentKeys []string
	// ResourcePolicy is the resource's policy, as a JSON document.
	ResourcePolicy string
	// ResourceOwner is the ID of the account that owns the resource. It defaults to the account in
	// the ARN, or else to the principal's account. If it is set to that account, another account's
	// bucket of the same name is ignored.
	ResourceOwner string

	// IncludeMessage requests the access denied message. [Client.Require] always sets it.
	IncludeMessage bool
}

// Subject is a user of an application who is not an IAM user, such as a customer.
type Subject struct {
	// ID is available to policies as tidegate:Subject.
	ID string
	// Attributes are available to policies as aws:PrincipalTag/KEY.
	Attributes map[string]string
}

func (r *Request) toProto() (*decisionv1.AuthorizationRequest, *Error) {
	switch {
	case r.Principal == "" && !r.AsCaller:
		return nil, newError(ReasonValidationError,
			"the principal is empty: set AsCaller to decide for the client's own identity")
	case r.Principal != "" && r.AsCaller:
		return nil, newError(ReasonValidationError, "Principal and AsCaller cannot both be set")
	case r.Subject != nil && r.Subject.ID == "" && len(r.Subject.Attributes) == 0:
		return nil, newError(ReasonValidationError, "the subject is empty")
	case r.WebIdentityToken != nil && *r.WebIdentityToken == "":
		return nil, newError(ReasonValidationError, "the web identity token is empty")
	}
	message := &decisionv1.AuthorizationRequest{
		Principal:      r.Principal,
		AsCaller:       r.AsCaller,
		Action:         r.Action,
		Resource:       r.Resource,
		ResourcePolicy: r.ResourcePolicy,
		ResourceOwner:  r.ResourceOwner,
		IncludeMessage: r.IncludeMessage,
	}
	if r.Subject != nil {
		message.Subject = &decisionv1.ExternalSubject{
			Id: r.Subject.ID, Attributes: r.Subject.Attributes,
		}
	}
	if r.WebIdentityToken != nil {
		message.WebIdentityToken = *r.WebIdentityToken
	}
	// Keys are case-insensitive. If two were sent, map iteration order would choose between them.
	seen := make(map[string]bool, len(r.Context)+len(r.Tags))
	add := func(key string, values []string) {
		seen[lowerASCII(key)] = true
		entry := &decisionv1.ContextEntry{Key: key, Values: values}
		message.Context = append(message.Context, entry)
	}
	for key, values := range r.Context {
		add(key, values)
	}
	for key, value := range r.Tags {
		add("aws:ResourceTag/"+key, []string{value})
	}
	if len(seen) < len(message.Context) {
		return nil, newError(ReasonValidationError,
			"a tag or condition key occurs twice: keys are case-insensitive")
	}
	return message, nil
}

// A CallOption sets the consistency level of one call. If a call has several, the last one applies.
// Without one, a node answers from its local view, once that covers all that the client has seen.
type CallOption struct {
	consistency *commonv1.Consistency
}

// Strong requires a view that reflects every acknowledged write. The call fails if the account's
// home region is unreachable.
func Strong() CallOption {
	return CallOption{&commonv1.Consistency{Mode: &commonv1.Consistency_Strong{Strong: true}}}
}

// Bounded requires a view that is known to be no staler than the bound.
func Bounded(bound time.Duration) CallOption {
	mode := &commonv1.Consistency_Bounded{Bounded: durationpb.New(bound)}
	return CallOption{&commonv1.Consistency{Mode: mode}}
}

// AtLeastAsFresh requires a view that covers the consistency tokens.
func AtLeastAsFresh(tokens ...string) CallOption {
	return CallOption{atLeast(splitList(tokens...))}
}

func atLeast(tokens []string) *commonv1.Consistency {
	if len(tokens) == 0 {
		return nil
	}
	return &commonv1.Consistency{Mode: &commonv1.Consistency_AtLeastAsFresh{
		AtLeastAsFresh: &commonv1.AtLeastAsFresh{Tokens: tokens},
	}}
}

func consistencyOf(options []CallOption) *commonv1.Consistency {
	if len(options) == 0 {
		return nil
	}
	return options[len(options)-1].consistency
}
