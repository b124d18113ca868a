package tidegate

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"tidegate.dev/go/tidegate/proto/decisionv1"
)

const (
	initialBackoff = 50 * time.Millisecond
	backoffMax     = time.Second
	// tokenRetriesMax limits the attempts that a call repeats because its tokens were rejected.
	tokenRetriesMax = 2
)

// attempt is one try of a call.
type attempt struct {
	node        *node
	credentials aws.Credentials
}

type operation func(context.Context, attempt) *Error

// retry runs an operation on one node after another, until it succeeds, fails permanently or runs
// out of time.
func (c *Client) retry(ctx context.Context, run operation) *Error {
	return c.retryWithin(ctx, c.attemptTimeout, run)
}

// retryWithin is retry with the given timeout for the first attempt.
func (c *Client) retryWithin(ctx context.Context, timeout time.Duration, run operation) *Error {
	ctx, cancel := withDefaultTimeout(ctx, c.timeout)
	defer cancel()
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-ctx.Done():
		return contextError(ctx.Err(), nil)
	}

	var last *Error
	index, tokenRetries := int(c.current.Load()), 0
	for failures := 0; ; {
		if c.tasks.ctx.Err() != nil {
			return closedError()
		} else if ctx.Err() != nil {
			return contextError(ctx.Err(), last)
		}
		limit := timeout
		if deadline, _ := ctx.Deadline(); failures+1 < len(c.nodes) {
			// Leave time for the nodes that have not been tried.
			limit = shorter(limit, time.Until(deadline)/2)
		}
		err := c.try(ctx, c.nodes[index], limit, run)
		switch {
		case err == nil:
			return nil
		case c.tasks.ctx.Err() != nil || ctx.Err() != nil:
			continue
		case isTokenError(err) && tokenRetries < tokenRetriesMax:
			tokenRetries++
			continue
		}
		failures++
		if !shouldFailOver(err, failures, len(c.nodes)) {
			return err
		}
		if err.Reason == ReasonDeadlineExceeded {
			timeout = 2 * timeout
		}
		if last == nil || err.priority() >= last.priority() {
			last = err
		}
		next := (index + 1) % len(c.nodes)
		c.current.CompareAndSwap(int32(index), int32(next))
		index = next
		if failures%len(c.nodes) == 0 {
			c.sleep(ctx, backoff(failures/len(c.nodes)))
		}
	}
}

func withDefaultTimeout(
	ctx context.Context, timeout time.Duration,
) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, timeout)
}

// newAttempt loads the current credentials.
func (c *Client) newAttempt(ctx context.Context, n *node) (attempt, *Error) {
	a := attempt{node: n}
	if c.credentials != nil {
		var cause error
		if a.credentials, cause = c.credentials.Retrieve(ctx); cause != nil {
			message := fmt.Sprintf("failed to load AWS credentials: %v", cause)
			return a, &Error{Reason: ReasonNoCredentials, Message: message, cause: cause}
		}
	}
	return a, nil
}

// try makes one attempt.
func (c *Client) try(ctx context.Context, n *node, timeout time.Duration, run operation) *Error {
	a, err := c.newAttempt(ctx, n)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err = run(ctx, a); err == nil {
		return nil
	}
	if ctx.Err() != nil {
		if ctx.Err() == context.DeadlineExceeded {
			n.probe()
		}
		return contextError(ctx.Err(), nil)
	}
	return c.repair(ctx, a, err)
}

// repair replaces the credentials or tokens that made an attempt fail.
func (c *Client) repair(ctx context.Context, a attempt, err *Error) *Error {
	switch {
	case isCredentialError(err) && c.credentials != nil:
		c.credentials.Invalidate()
	case isTokenError(err):
		return c.validateTokens(ctx, a, err)
	}
	return err
}

// validateTokens resets the client's tokens if they, and not only those of the call, caused err.
func (c *Client) validateTokens(ctx context.Context, a attempt, err *Error) *Error {
	tokens, _ := c.tokens.required(0)
	request, response := &decisionv1.BatchAuthorizeRequest{}, &decisionv1.BatchAuthorizeResponse{}
	if failure := a.unary(ctx, batchAuthorizePath, tokens, request, response); failure != nil {
		if !isTokenError(failure) {
			return failure
		}
		c.tokens.reset()
	}
	return err
}

// requiredTokens returns the tokens that a read must carry; see tokenSet.required.
func (c *Client) requiredTokens(ctx context.Context, a attempt, stream uint64) ([]string, *Error) {
	for {
		tokens, reset := c.tokens.required(stream)
		if reset == 0 {
			return tokens, nil
		}
		request := &decisionv1.BatchAuthorizeRequest{Consistency: Strong().consistency}
		response := &decisionv1.BatchAuthorizeResponse{}
		if err := a.unary(ctx, batchAuthorizePath, nil, request, response); err != nil {
			return nil, err
		}
		c.tokens.restore(reset, response.ConsistencyMetadata.GetToken())
	}
}

func isTokenError(err *Error) bool {
	return err.Reason == ReasonInvalidToken || err.Reason == ReasonPositionDropped
}

func isCredentialError(err *Error) bool {
	return err.Reason == ReasonExpiredToken || err.Reason == ReasonSessionRevoked ||
		err.Reason == ReasonInvalidClientTokenID
}

func isCertificateError(err error) bool {
	return errors.As(err, new(x509.UnknownAuthorityError)) ||
		errors.As(err, new(x509.HostnameError)) || errors.As(err, new(x509.CertificateInvalidError))
}

// shouldFailOver reports whether to try the next node after the given number of failures.
func shouldFailOver(err *Error, failures, nodes int) bool {
	switch {
	case err.Reason == ReasonNoSuchEntity:
		// An unknown principal is routine, and must not move all calls to another node.
		return false
	case isCredentialError(err):
		// The credentials were reloaded, so even the first node is worth another attempt.
		return failures <= nodes
	case err.Reason == ReasonAccountNotFound, err.Reason == ReasonRequestTimeTooSkewed,
		isCertificateError(err):
		// The fault may be the node's. If all nodes agree, waiting is unlikely to help.
		return failures < nodes
	}
	return err.Retryable
}

// priority ranks the failures of a call by how much they tell the caller.
func (e *Error) priority() int {
	switch e.Reason {
	case ReasonUnavailable:
		return 0
	case ReasonDeadlineExceeded:
		return 1
	}
	return 2
}

// backoff returns the delay after the given number of rounds over all nodes.
func backoff(rounds int) time.Duration {
	ceiling := initialBackoff
	for ; rounds > 1 && ceiling < backoffMax; rounds-- {
		ceiling = shorter(2*ceiling, backoffMax)
	}
	return ceiling/2 + time.Duration(rand.Int63n(int64(ceiling/2)))
}

func (c *Client) sleep(ctx context.Context, duration time.Duration) {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	case <-c.tasks.ctx.Done():
	}
}

func shorter(a, b time.Duration) time.Duration {
	if a < b {
		return a
	}
	return b
}
