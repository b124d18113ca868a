package tidegate

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"time"

	"google.golang.org/protobuf/proto"

	"tidegate.dev/go/tidegate/proto/changev1"
)

const (
	changeSetStepsMax = 1000
	changeSetBytesMax = 3 << 20
	// writeTimeout limits a change set whose context has no deadline.
	writeTimeout = 30 * time.Second
	// writeAttemptTimeout is the least time that the first node has for a change set.
	writeAttemptTimeout = 5 * time.Second
)

// ChangeSet is a list of up to 1,000 writes to the caller's account.
type ChangeSet struct {
	Steps []Step
	// Preconditions must be true before the first step.
	Preconditions []Precondition
	// DryRun authorizes and evaluates the steps, but changes nothing.
	DryRun bool
	// RequestID makes your own retry return the first result. The default is a random one.
	RequestID string
}

// Step is one write.
type Step struct {
	// Operation is the write's name, such as CreateUser.
	Operation string
	// Parameters is its input: any value that encodes as a JSON object, such as
	// map[string]any{"UserName": "ada"}. A policy document may be a string or an object.
	Parameters any
}

// Precondition is the revision that an entity must have. With zero, the entity must not exist.
type Precondition struct {
	ARN      string
	Revision uint64
}

// AppliedChangeSet is the result of a change set. A dry run has no token and no revision.
type AppliedChangeSet struct {
	// Outputs has a JSON object for each step. They can contain secrets.
	Outputs   []json.RawMessage
	Token     string
	Revision  uint64
	RequestID string
}

// ApplyChangeSet applies writes in order, all or nothing. Retries take effect once, and later calls
// reflect the writes. If ctx has no deadline, the call takes at most 30 seconds.
//
// After an [*Error] nothing has changed, unless it has OutcomeUnknown. [Error.Step] and
// [Error.Precondition] identify the one that was rejected.
func (c *Client) ApplyChangeSet(ctx context.Context, set ChangeSet) (AppliedChangeSet, error) {
	if err := c.requireNodes("a change set"); err != nil {
		return AppliedChangeSet{}, err
	}
	request, err := set.toProto()
	if err != nil {
		return AppliedChangeSet{}, err
	}
	ctx, cancel := withDefaultTimeout(ctx, writeTimeout)
	defer cancel()
	timeout := c.attemptTimeout
	if timeout < writeAttemptTimeout {
		timeout = writeAttemptTimeout
	}
	response := &changev1.ApplyChangeSetResponse{}
	isInDoubt := false
	err = c.retryWithin(ctx, timeout, func(ctx context.Context, a attempt) *Error {
		tokens, _ := c.tokens.required(0)
		err := a.unary(ctx, applyChangeSetPath, tokens, request, response)
		isInDoubt = isInDoubt || err != nil && isAmbiguous(err)
		return err
	})
	if err != nil {
		err.OutcomeUnknown = isInDoubt && !set.DryRun
		err.RequestID = request.RequestId
		return AppliedChangeSet{}, err
	}
	metadata := response.GetMetadata()
	c.tokens.observe(metadata.GetToken(), 0)
	applied := AppliedChangeSet{
		Token:     metadata.GetToken(),
		Revision:  metadata.GetRevision(),
		RequestID: metadata.GetRequestId(),
	}
	for _, result := range response.Results {
		applied.Outputs = append(applied.Outputs, json.RawMessage(result.Output))
	}
	return applied, nil
}

func (c *Client) requireNodes(feature string) *Error {
	if c.credentials != nil {
		return nil
	}
	return newError(ReasonValidationError,
		"%s needs endpoints and AWS credentials; an agent only decides", feature)
}

// isAmbiguous reports whether a write may have taken effect despite err.
func isAmbiguous(err *Error) bool {
	switch err.Reason {
	case ReasonUnknownOutcome, ReasonNotYetPropagated, ReasonUnavailable, ReasonInvalidResponse:
		return true
	}
	return false
}

func (s ChangeSet) toProto() (*changev1.ApplyChangeSetRequest, *Error) {
	request := &changev1.ApplyChangeSetRequest{DryRun: s.DryRun, RequestId: s.RequestID}
	if request.RequestId == "" {
		var id [16]byte
		if _, err := rand.Read(id[:]); err != nil {
			return nil, newError(ReasonInternal, "failed to generate a request ID: %v", err)
		}
		request.RequestId = hex.EncodeToString(id[:])
	}
	for i, step := range s.Steps {
		parameters, err := json.Marshal(step.Parameters)
		if err != nil {
			return nil, newError(ReasonValidationError, "failed to encode step %d: %v", i, err)
		} else if string(parameters) == "null" {
			parameters = []byte("{}")
		}
		message := &changev1.Step{Operation: step.Operation, Parameters: string(parameters)}
		request.Steps = append(request.Steps, message)
	}
	for _, p := range s.Preconditions {
		message := &changev1.Precondition{Arn: p.ARN, Revision: p.Revision}
		request.Preconditions = append(request.Preconditions, message)
	}
	if len(s.Steps) > changeSetStepsMax || proto.Size(request) > changeSetBytesMax {
		return nil, newError(ReasonTooLarge, "a change set can have at most %d steps and %d MiB",
			changeSetStepsMax, changeSetBytesMax>>20)
	}
	return request, nil
}
