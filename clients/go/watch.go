package tidegate

import (
	"context"
	"errors"
	"time"

	"tidegate.dev/go/tidegate/proto/changev1"
)

// silenceMax is twice the interval within which a node sends a checkpoint.
const silenceMax = 10 * time.Second

// WatchOptions are the parameters of a [Watch].
type WatchOptions struct {
	// Token is the token of a checkpoint to resume at. Without one, the first event is a checkpoint.
	Token string
	// AllAccounts watches all accounts instead of the caller's. It requires
	// tidegate:WatchAllAccounts.
	AllAccounts bool
}

// Event is a [Changes], a [Checkpoint] or a [Reset].
type Event interface{ isEvent() }

// Changes are some of the changes before the next checkpoint. A reconnection can repeat them.
type Changes []Change

// Change is one or more changes to an entity. The ARN of an account's root stands for all of them.
type Change struct {
	Account string
	ARN     string
	// Revision is zero if the change has no place in the account's order, as with a quarantine.
	Revision uint64
	Deleted  bool
}

// Checkpoint is a state up to which every change has been reported.
type Checkpoint struct {
	// Token resumes a watch here.
	Token string
	// ConsistencyToken makes another client's reads at least as fresh as this state.
	ConsistencyToken string
	// Staleness is an upper bound on the age of this state, or [UnknownStaleness].
	Staleness time.Duration
}

// Reset is a gap in the feed. Discard what you have derived, and read it at the next checkpoint.
type Reset struct {
	Reason string
}

func (Changes) isEvent()    {}
func (Checkpoint) isEvent() {}
func (Reset) isEvent()      {}

// Watch is the feed of changes, for one consumer. It stays one event ahead of [Watch.Next].
type Watch struct {
	events chan Event
	cancel context.CancelFunc
	// done is closed when the watch has ended, with the reason in err.
	done chan struct{}
	err  *Error
}

// Watch starts a feed of changes. It requires tidegate:Watch. Call [Watch.Close] to release it.
//
// Once it has an event, the watch outlasts any outage: it resumes at another node from the last
// checkpoint that it returned. Later calls of the client reflect that checkpoint.
func (c *Client) Watch(options WatchOptions) (*Watch, error) {
	if err := c.requireNodes("a watch"); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(c.tasks.ctx)
	w := &Watch{events: make(chan Event), cancel: cancel, done: make(chan struct{})}
	f := &feed{client: c, options: options, events: w.events}
	isStarted := c.tasks.start(func() {
		defer cancel()
		w.err = f.run(ctx)
		close(w.done)
	})
	if !isStarted {
		cancel()
		return nil, closedError()
	}
	return w, nil
}

// Next waits for the next event. If ctx ends first, the watch continues and loses nothing. Any
// other error is final: the watch is closed, or no node would accept it.
func (w *Watch) Next(ctx context.Context) (Event, error) {
	select {
	case event := <-w.events:
		return event, nil
	case <-w.done:
		return nil, w.err
	case <-ctx.Done():
		return nil, contextError(ctx.Err(), nil)
	}
}

// Close ends the watch. Waiting and later calls of [Watch.Next] fail with [ReasonClosed]. It always
// returns nil.
func (w *Watch) Close() error {
	w.cancel()
	<-w.done
	return nil
}

// feed is the state of a watch's goroutine.
type feed struct {
	client  *Client
	options WatchOptions
	events  chan<- Event
	// Until the first event, a wrong address or CA must not look like a quiet account.
	hasStarted   bool
	failingSince time.Time
	// These are counted since the last checkpoint.
	failures, rejections int
}

// run calls one node after another, and returns the error that ends the watch.
func (f *feed) run(ctx context.Context) *Error {
	c := f.client
	for index := int(c.current.Load()); ctx.Err() == nil; index = (index + 1) % len(c.nodes) {
		err := f.call(ctx, c.nodes[index])
		if ctx.Err() == nil && f.isFinal(err) {
			return err
		}
		c.sleep(ctx, backoff(f.failures/len(c.nodes)))
	}
	return newError(ReasonClosed, "the watch is closed")
}

// call delivers the events of one node until it fails.
func (f *feed) call(parent context.Context, n *node) *Error {
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	silence := time.AfterFunc(silenceMax, cancel)
	defer silence.Stop()
	a, err := f.client.newAttempt(ctx, n)
	if err != nil {
		return err
	}
	tokens, _ := f.client.tokens.required(0)
	request := &changev1.WatchRequest{Token: f.options.Token, AllAccounts: f.options.AllAccounts}
	err = a.call(ctx, watchPath, tokens, request, func(reader *responseReader) *Error {
		for {
			response := &changev1.WatchResponse{}
			if err := reader.next(response); err != nil {
				return err
			}
			// A slow consumer is not a silent node.
			silence.Stop()
			if !f.deliver(ctx, toEvent(response)) {
				return contextError(ctx.Err(), nil)
			}
			silence.Reset(silenceMax)
		}
	})
	if ctx.Err() != nil && parent.Err() == nil {
		n.probe()
		return unavailable(n.host, errors.New("it has stopped sending checkpoints"))
	}
	return f.client.repair(ctx, a, err)
}

// deliver waits until the application has taken an event. It returns false if ctx ends first.
func (f *feed) deliver(ctx context.Context, event Event) bool {
	checkpoint, isCheckpoint := event.(Checkpoint)
	f.client.tokens.observe(checkpoint.ConsistencyToken, 0)
	select {
	case f.events <- event:
	case <-ctx.Done():
		return false
	}
	f.hasStarted = true
	if isCheckpoint {
		f.options.Token = checkpoint.Token
		f.failures, f.rejections = 0, 0
	}
	return true
}

// isFinal counts a failure, and reports whether it ends the watch.
func (f *feed) isFinal(err *Error) bool {
	nodes := len(f.client.nodes)
	f.failures++
	switch {
	case isRejection(err):
		f.rejections++
		return f.rejections > nodes
	case !err.Retryable && err.Reason != ReasonUnavailable && err.Reason != ReasonNoCredentials:
		return true
	case f.hasStarted:
		return false
	case f.failingSince.IsZero():
		f.failingSince = time.Now()
	}
	return f.failures >= nodes && time.Since(f.failingSince) > f.client.timeout
}

// isRejection reports whether err is final once every node has had the chance to respond
// differently.
func isRejection(err *Error) bool {
	switch err.Reason {
	case ReasonAccountNotFound, ReasonRequestTimeTooSkewed, ReasonInternal, ReasonInvalidResponse:
		return true
	}
	return isCredentialError(err) || isTokenError(err)
}

func toEvent(response *changev1.WatchResponse) Event {
	switch event := response.Event.(type) {
	case *changev1.WatchResponse_Changes:
		var changes Changes
		for _, c := range event.Changes.GetChanges() {
			changes = append(changes, Change{c.Account, c.Arn, c.Revision, c.Deleted})
		}
		return changes
	case *changev1.WatchResponse_Checkpoint:
		c := event.Checkpoint
		return Checkpoint{c.GetToken(), c.GetConsistencyToken(), toStaleness(c.GetStalenessBound())}
	case *changev1.WatchResponse_Reset_:
		return Reset{event.Reset_.GetReason()}
	}
	// Skipping it could hide a change.
	return Reset{"the node sent an event that this client does not know"}
}
