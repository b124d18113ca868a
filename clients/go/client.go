package tidegate

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"google.golang.org/protobuf/proto"

	"tidegate.dev/go/tidegate/proto/commonv1"
	"tidegate.dev/go/tidegate/proto/decisionv1"
)

const (
	// callsMax is the number of calls in flight. Further calls wait, up to their deadline.
	callsMax = 1000
	// streamedBytesMax is the size above which a check is sent on its own. A message that exceeds
	// the node's limit would end the stream for all other checks.
	streamedBytesMax = 32 << 10
)

// Client requests decisions from the nodes of one cluster. It is safe for concurrent use.
//
// All errors of its calls are of type [*Error], except for the [*DeniedError] of [Client.Require].
type Client struct {
	nodes          []*node
	credentials    *aws.CredentialsCache // nil for an agent
	timeout        time.Duration
	attemptTimeout time.Duration
	slots          chan struct{}
	tasks          taskGroup
	tokens         tokenSet
	// current is the index of the node that new calls try first.
	current atomic.Int32
}

// NewClient returns a client, which connects on its first call. The context is used only to load
// the AWS configuration. Call [Client.Close] to release the client's connections.
func NewClient(ctx context.Context, config Config) (*Client, error) {
	config, err := config.withDefaults(ctx)
	if err != nil {
		return nil, fmt.Errorf("tidegate: %w", err)
	}
	c := &Client{
		timeout:        config.Timeout,
		attemptTimeout: config.AttemptTimeout,
		slots:          make(chan struct{}, callsMax),
	}
	if config.Agent == "" {
		c.credentials = config.credentialsCache()
	} else if agent, err := newAgent(config.Agent, config.AgentTokenFile, &c.tasks); err != nil {
		return nil, fmt.Errorf("tidegate: %w", err)
	} else {
		c.nodes = []*node{agent}
	}
	for _, endpoint := range config.Endpoints {
		host, err := parseEndpoint(endpoint)
		if err != nil {
			return nil, fmt.Errorf("tidegate: %w", err)
		}
		c.nodes = append(c.nodes, newNode(host, config.Region, config.tlsConfig(), &c.tasks))
	}
	c.tasks.ctx, c.tasks.cancel = context.WithCancel(context.Background())
	return c, nil
}

// Close closes the connections and stops the client's goroutines. Calls in flight and later calls
// fail with [ReasonClosed]. It always returns nil.
func (c *Client) Close() error {
	c.tasks.stop()
	for _, n := range c.nodes {
		n.disconnect()
	}
	c.tasks.wg.Wait()
	return nil
}

// Check decides one request. A deny is a decision, not an error. Concurrent checks share a stream.
func (c *Client) Check(ctx context.Context, r Request, options ...CallOption) (Decision, error) {
	request, err := r.toProto()
	if err != nil {
		return Decision{}, err
	}
	consistency := consistencyOf(options)
	if proto.Size(request)+proto.Size(consistency) > streamedBytesMax {
		message := &decisionv1.AuthorizeRequest{Request: request, Consistency: consistency}
		response := &decisionv1.AuthorizeResponse{}
		if err := c.read(ctx, authorizePath, message, response); err != nil {
			return Decision{}, err
		}
		return orError(toDecision(response.Decision, response.ConsistencyMetadata))
	}
	var decision Decision
	err = c.retry(ctx, func(ctx context.Context, a attempt) (err *Error) {
		decision, err = c.checkOnStream(ctx, a, request, consistency)
		return err
	})
	return orError(decision, err)
}

func (c *Client) checkOnStream(
	ctx context.Context,
	a attempt,
	request *decisionv1.AuthorizationRequest,
	consistency *commonv1.Consistency,
) (Decision, *Error) {
	s, err := a.node.currentStream(a.credentials, &c.tokens)
	if err != nil {
		return Decision{}, err
	}
	tokens, err := c.requiredTokens(ctx, a, s.id)
	if err != nil {
		return Decision{}, err
	}
	if consistency == nil {
		consistency = atLeast(tokens)
	} else if len(tokens) > 0 {
		// A message has only one consistency level, so an empty one waits for the tokens first.
		response, err := s.exchange(ctx, nil, atLeast(tokens))
		if err != nil {
			return Decision{}, err
		}
		if response.ConsistencyMetadata == nil {
			return Decision{}, decisionError(response.Decision.GetError())
		}
	}
	response, err := s.exchange(ctx, request, consistency)
	if err != nil {
		return Decision{}, err
	}
	if metadata := response.ConsistencyMetadata; metadata != nil {
		c.tokens.confirm(tokens, s.id)
		c.tokens.observe(metadata.Token, s.id)
	}
	return toDecision(response.Decision, response.ConsistencyMetadata)
}

// Require returns nil if the request is allowed, a [*DeniedError] if it is denied, and an [*Error]
// if there is no decision.
func (c *Client) Require(ctx context.Context, r Request, options ...CallOption) error {
	r.IncludeMessage = true
	decision, err := c.Check(ctx, r, options...)
	if err == nil && !decision.Allowed() {
		return &DeniedError{decision}
	}
	return err
}

// CheckBatch decides up to 1,000 requests against one view, and returns the results in order. A
// request that cannot be evaluated has an error in its result and does not affect the others.
func (c *Client) CheckBatch(
	ctx context.Context, requests []Request, options ...CallOption,
) ([]Result, error) {
	results := make([]Result, len(requests))
	batch := &decisionv1.BatchAuthorizeRequest{Consistency: consistencyOf(options)}
	var sent []*Result
	for i := range requests {
		if request, err := requests[i].toProto(); err != nil {
			results[i].Err = err
		} else {
			batch.Requests, sent = append(batch.Requests, request), append(sent, &results[i])
		}
	}
	response := &decisionv1.BatchAuthorizeResponse{}
	if err := c.read(ctx, batchAuthorizePath, batch, response); err != nil {
		return nil, err
	}
	if len(response.Decisions) != len(sent) {
		return nil, newError(ReasonInvalidResponse,
			"received %d decisions for %d requests", len(response.Decisions), len(sent))
	}
	for i, result := range sent {
		decision, err := toDecision(response.Decisions[i], response.ConsistencyMetadata)
		result.Decision, result.Err = orError(decision, err)
	}
	return results, nil
}

// Explain decides one request and explains the decision. It requires tidegate:Explain.
func (c *Client) Explain(
	ctx context.Context, r Request, options ...CallOption,
) (Explanation, error) {
	request, err := r.toProto()
	if err != nil {
		return Explanation{}, err
	}
	message := &decisionv1.ExplainRequest{Request: request, Consistency: consistencyOf(options)}
	response := &decisionv1.ExplainResponse{}
	if err := c.read(ctx, explainPath, message, response); err != nil {
		return Explanation{}, err
	}
	decision, err := toDecision(response.Decision, response.ConsistencyMetadata)
	return orError(Explanation{decision, response.Text, response.MissingKeys}, err)
}

// Plan returns the condition under which the request is allowed, for all resources whose ARN starts
// with r.Resource. The request must not have tags. If no filter is equivalent to the policies, the
// error is [ReasonUnsupportedPolicy].
func (c *Client) Plan(ctx context.Context, r Request, options ...CallOption) (Plan, error) {
	request, err := r.toProto()
	if err != nil {
		return Plan{}, err
	}
	message := &decisionv1.PlanResourcesRequest{
		Request: request, Consistency: consistencyOf(options), AbsentKeys: r.AbsentKeys,
	}
	response := &decisionv1.PlanResourcesResponse{}
	if err := c.read(ctx, planResourcesPath, message, response); err != nil {
		return Plan{}, err
	}
	return orError(toPlan(response))
}

type readResponse interface {
	proto.Message
	GetConsistencyMetadata() *commonv1.ConsistencyMetadata
}

// read makes a unary call that carries the client's tokens, and observes the response's token.
func (c *Client) read(
	ctx context.Context, path string, request proto.Message, response readResponse,
) *Error {
	return c.retry(ctx, func(ctx context.Context, a attempt) *Error {
		tokens, err := c.requiredTokens(ctx, a, 0)
		if err != nil {
			return err
		}
		if err := a.unary(ctx, path, tokens, request, response); err != nil {
			return err
		}
		c.tokens.observe(response.GetConsistencyMetadata().GetToken(), 0)
		return nil
	})
}

// orError keeps a nil *Error from becoming a non-nil error, and never returns a value with one.
func orError[T any](value T, err *Error) (T, error) {
	if err != nil {
		var zero T
		return zero, err
	}
	return value, nil
}

// Observe makes all later calls at least as fresh as a consistency token, such as one from a write
// or from another client's [Client.Token].
//
// If a node rejects the token, the client discards its tokens and makes a strong read instead.
func (c *Client) Observe(token string) {
	for _, token := range splitList(token) {
		if isWellFormed(token) {
			c.tokens.observe(token, 0)
		} else {
			c.tokens.reset()
		}
	}
}

// Token returns a value that covers all that the client has seen, for [Client.Observe] and
// [AtLeastAsFresh]. It is one consistency token, or several separated by commas. It is empty if the
// client has none.
func (c *Client) Token() string {
	tokens, _ := c.tokens.required(0)
	return strings.Join(tokens, ",")
}

// ObserveWrites is an AWS SDK option that observes the consistency token of every response, so
// that no later call is answered from before a write:
//
//	cfg.APIOptions = append(cfg.APIOptions, client.ObserveWrites)
func (c *Client) ObserveWrites(stack *middleware.Stack) error {
	observe := func(
		ctx context.Context, input middleware.DeserializeInput, next middleware.DeserializeHandler,
	) (middleware.DeserializeOutput, middleware.Metadata, error) {
		output, metadata, err := next.HandleDeserialize(ctx, input)
		if raw, ok := output.RawResponse.(*smithyhttp.Response); ok && raw.Response != nil {
			c.Observe(raw.Header.Get("X-Tidegate-Token"))
		}
		return output, metadata, err
	}
	// The ID is unique, so that several clients can observe the same SDK client.
	id := fmt.Sprintf("TidegateObserveWrites%p", c)
	step := middleware.DeserializeMiddlewareFunc(id, observe)
	return stack.Deserialize.Add(step, middleware.After)
}
