package tidegate

import (
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"tidegate.dev/go/tidegate/proto/propagationv1"
)

// WaitForPropagation waits until the changes of a token have taken effect on every node. Pass
// [Client.Token] to wait for all that the client has seen.
//
// If the deadline passes first, the error is [ReasonNotYetPropagated] and names the missing nodes.
func (c *Client) WaitForPropagation(ctx context.Context, token string) error {
	tokens := splitList(token)
	if len(tokens) == 0 {
		return newError(ReasonValidationError, "the consistency token is empty")
	}
	ctx, cancel := withDefaultTimeout(ctx, c.timeout)
	defer cancel()
	for _, token := range tokens {
		if err := c.waitForToken(ctx, token); err != nil {
			return err
		}
	}
	return nil
}

// waitForToken repeats short waits, so that a hung node is noticed like in any other call.
func (c *Client) waitForToken(ctx context.Context, token string) *Error {
	var last *Error
	for {
		var finished *propagationv1.Finished
		read := func(reader *responseReader) *Error {
			for finished == nil {
				response := &propagationv1.WaitForPropagationResponse{}
				if err := reader.next(response); err != nil {
					return err
				}
				finished = response.GetFinished()
			}
			return nil
		}
		err := c.retry(ctx, func(ctx context.Context, a attempt) *Error {
			deadline, _ := ctx.Deadline()
			timeout := durationpb.New(time.Until(deadline).Abs() / 2)
			request := &propagationv1.WaitForPropagationRequest{Token: token, Timeout: timeout}
			return a.call(ctx, propagationPath, nil, request, read)
		})
		switch {
		case err != nil && ctx.Err() != nil && last != nil:
			return contextError(ctx.Err(), last)
		case err != nil:
			return err
		case finished.Covered:
			return nil
		}
		last = newError(ReasonNotYetPropagated,
			"the changes have not reached %s", strings.Join(finished.Missing, ", "))
		c.sleep(ctx, initialBackoff)
	}
}
