package tidegate

import (
	"context"
	"errors"
	"fmt"
	"strconv"
)

// Reason is the machine-readable cause of an [*Error]. Test for one with errors.Is:
//
//	errors.Is(err, tidegate.ReasonNoSuchEntity)
type Reason string

// Error returns the reason's name.
func (r Reason) Error() string { return string(r) }

// Common reasons that nodes report. The full list is ErrorReason in common.proto.
const (
	// ReasonAccessDenied means that the client's credentials are not allowed to make the request.
	// It is not a decision about the principal; see [ErrDenied].
	ReasonAccessDenied           Reason = "ACCESS_DENIED"
	ReasonAccountNotFound        Reason = "ACCOUNT_NOT_FOUND"
	ReasonConcurrentModification Reason = "CONCURRENT_MODIFICATION"
	ReasonEntityAlreadyExists    Reason = "ENTITY_ALREADY_EXISTS"
	ReasonExpiredToken           Reason = "EXPIRED_TOKEN"
	ReasonInternal               Reason = "INTERNAL"
	ReasonInvalidClientTokenID   Reason = "INVALID_CLIENT_TOKEN_ID"
	ReasonInvalidToken           Reason = "INVALID_TOKEN"
	ReasonNoSuchEntity           Reason = "NO_SUCH_ENTITY"
	ReasonNotYetPropagated       Reason = "NOT_YET_PROPAGATED"
	ReasonOverloaded             Reason = "OVERLOADED"
	ReasonPositionDropped        Reason = "POSITION_DROPPED"
	ReasonRequestTimeTooSkewed   Reason = "REQUEST_TIME_TOO_SKEWED"
	ReasonSessionRevoked         Reason = "SESSION_REVOKED"
	ReasonTooLarge               Reason = "TOO_LARGE"
	ReasonTooStale               Reason = "TOO_STALE"
	ReasonUnknownOutcome         Reason = "UNKNOWN_OUTCOME"
	ReasonUnsupportedPolicy      Reason = "UNSUPPORTED_POLICY"
	ReasonValidationError        Reason = "VALIDATION_ERROR"
)

// Reasons that originate in the client.
const (
	ReasonCanceled         Reason = "CANCELED"
	ReasonClosed           Reason = "CLOSED"
	ReasonDeadlineExceeded Reason = "DEADLINE_EXCEEDED"
	ReasonInvalidResponse  Reason = "INVALID_RESPONSE"
	ReasonNoCredentials    Reason = "NO_CREDENTIALS"
	ReasonUnavailable      Reason = "UNAVAILABLE"
)

// Error is a failure to obtain a result. It is neither an allow nor a deny.
type Error struct {
	Reason  Reason
	Message string
	// Retryable reports whether the same call may succeed later.
	Retryable bool
	// OutcomeUnknown reports whether a change set may have been applied despite the error.
	OutcomeUnknown bool
	// RequestID is the ID with which that change set can be retried safely.
	RequestID string

	metadata map[string]string
	cause    error
}

// Step returns the index of the step for which a change set was rejected, if there is one.
func (e *Error) Step() (int, bool) { return e.index("step") }

// Precondition returns the index of the precondition for which a change set was rejected, if there
// is one.
func (e *Error) Precondition() (int, bool) { return e.index("precondition") }

func (e *Error) index(key string) (int, bool) {
	index, err := strconv.Atoi(e.metadata[key])
	return index, err == nil
}

// Error returns the message and the reason.
func (e *Error) Error() string { return fmt.Sprintf("tidegate: %s (%s)", e.Message, e.Reason) }

// Is reports whether target is the error's [Reason].
func (e *Error) Is(target error) bool { return target == error(e.Reason) }

// Unwrap returns the underlying error, if any. For a call that ran out of time or was canceled, it
// is the context's error.
func (e *Error) Unwrap() error { return e.cause }

// ErrDenied matches every [*DeniedError].
var ErrDenied = errors.New("tidegate: access denied")

// DeniedError is the error of [Client.Require] for a request that was evaluated and denied.
type DeniedError struct {
	Decision Decision
}

// Error returns the decision's message.
func (e *DeniedError) Error() string { return fmt.Sprintf("%v: %s", ErrDenied, e.Decision.Message) }

// Unwrap returns [ErrDenied].
func (e *DeniedError) Unwrap() error { return ErrDenied }

func newError(reason Reason, format string, args ...any) *Error {
	return &Error{Reason: reason, Message: fmt.Sprintf(format, args...)}
}

func closedError() *Error { return newError(ReasonClosed, "the client is closed") }

func unavailable(host string, cause error) *Error {
	message := fmt.Sprintf("node %s is unavailable: %v", host, cause)
	retryable := !isCertificateError(cause)
	return &Error{Reason: ReasonUnavailable, Message: message, Retryable: retryable, cause: cause}
}

// contextError describes the end of a call's context. A timeout keeps the reason of last, the most
// informative failure of an attempt, if there is one.
func contextError(cause error, last *Error) *Error {
	if errors.Is(cause, context.Canceled) {
		return &Error{Reason: ReasonCanceled, Message: "the call was canceled", cause: cause}
	}
	if last == nil {
		last = newError(ReasonDeadlineExceeded, "no node responded before the deadline")
	}
	return &Error{Reason: last.Reason, Message: last.Message, Retryable: true, cause: cause}
}
