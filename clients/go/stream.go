package tidegate

import (
	"bytes"
	"context"
	"io"
	"sync"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"

	"tidegate.dev/go/tidegate/proto/commonv1"
	"tidegate.dev/go/tidegate/proto/decisionv1"
)

// queuedBytesMax limits the requests that a stream holds for a node that is not reading them.
const queuedBytesMax = 4 << 20

// lastID numbers streams and their requests, starting at one.
var lastID atomic.Uint64

// stream multiplexes checks over one AuthorizeStream call.
type stream struct {
	id          uint64
	credentials aws.Credentials
	queue       *sendQueue
	cancel      context.CancelFunc
	// done is closed when the stream has ended, with the reason in err.
	done chan struct{}
	err  *Error

	mu        sync.Mutex
	pending   map[uint64]chan *decisionv1.AuthorizeStreamResponse
	isRetired bool
}

// currentStream returns the node's stream. It opens a new one if that has ended or was signed with
// other credentials.
func (n *node) currentStream(credentials aws.Credentials, tokens *tokenSet) (*stream, *Error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if s := n.stream; s != nil {
		if !s.hasEnded() && isSameKey(s.credentials, credentials) {
			return s, nil
		}
		s.retire()
	}
	ctx, cancel := context.WithCancel(n.tasks.ctx)
	s := &stream{
		id:          lastID.Add(1),
		credentials: credentials,
		queue:       newSendQueue(),
		cancel:      cancel,
		done:        make(chan struct{}),
		pending:     make(map[uint64]chan *decisionv1.AuthorizeStreamResponse),
	}
	// The tokens make the node wait for an access key that was just created.
	required, _ := tokens.required(0)
	request := rpc{authorizeStreamPath, s.queue, "UNSIGNED-PAYLOAD", credentials, required}
	isStarted := n.tasks.start(func() {
		s.err = s.receive(ctx, n, request)
		close(s.done)
		s.abort()
	})
	if !isStarted {
		cancel()
		return nil, closedError()
	}
	n.stream = s
	return s, nil
}

func isSameKey(a, b aws.Credentials) bool {
	return a.AccessKeyID == b.AccessKeyID && a.SecretAccessKey == b.SecretAccessKey &&
		a.SessionToken == b.SessionToken
}

func (s *stream) hasEnded() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// receive delivers responses until the stream ends.
func (s *stream) receive(ctx context.Context, n *node, request rpc) *Error {
	reader, err := n.open(ctx, request)
	if err != nil {
		return err
	}
	defer reader.close()
	// Closing the response waits for the transport to stop reading the queue.
	defer s.abort()
	for {
		response := new(decisionv1.AuthorizeStreamResponse)
		if err := reader.next(response); err != nil {
			return err
		}
		s.mu.Lock()
		reply := s.pending[response.CorrelationId]
		s.mu.Unlock()
		select {
		case reply <- response:
		default: // The caller has given up.
		}
	}
}

func (s *stream) abort() {
	s.cancel()
	_ = s.queue.Close()
}

// retire ends the stream once no caller is waiting on it.
func (s *stream) retire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isRetired = true
	if len(s.pending) == 0 {
		s.abort()
	}
}

func (s *stream) forget(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.pending, id)
	if s.isRetired && len(s.pending) == 0 {
		s.abort()
	}
}

// exchange sends one request and waits for its response.
func (s *stream) exchange(
	ctx context.Context,
	request *decisionv1.AuthorizationRequest,
	consistency *commonv1.Consistency,
) (*decisionv1.AuthorizeStreamResponse, *Error) {
	id := lastID.Add(1)
	frame, err := encodeFrame(&decisionv1.AuthorizeStreamRequest{
		CorrelationId: id, Request: request, Consistency: consistency,
	})
	if err != nil {
		return nil, err
	}
	reply := make(chan *decisionv1.AuthorizeStreamResponse, 1)
	s.mu.Lock()
	s.pending[id] = reply
	s.mu.Unlock()
	defer s.forget(id)
	if !s.queue.push(frame) {
		message := "the node is not reading requests fast enough"
		return nil, &Error{Reason: ReasonOverloaded, Message: message, Retryable: true}
	}
	select {
	case response := <-reply:
		return response, nil
	case <-s.done:
		err := *s.err
		return nil, &err
	case <-ctx.Done():
		return nil, contextError(ctx.Err(), nil)
	}
}

// sendQueue is the request body of a stream. Unlike with io.Pipe, writers never block, and the
// transport sends all queued requests in one write.
type sendQueue struct {
	mu       sync.Mutex
	changed  sync.Cond
	buffer   bytes.Buffer
	isClosed bool
}

func newSendQueue() *sendQueue {
	q := new(sendQueue)
	q.changed.L = &q.mu
	return q
}

// push returns false if the queue is full.
func (q *sendQueue) push(frame []byte) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.buffer.Len()+len(frame) > queuedBytesMax {
		return false
	}
	q.buffer.Write(frame)
	q.changed.Signal()
	return true
}

func (q *sendQueue) Read(p []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.buffer.Len() == 0 && !q.isClosed {
		q.changed.Wait()
	}
	if q.isClosed {
		return 0, io.ErrClosedPipe
	}
	return q.buffer.Read(p)
}

func (q *sendQueue) Close() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isClosed = true
	q.changed.Broadcast()
	return nil
}
