package tidegate

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"google.golang.org/protobuf/proto"
)

const (
	connectTimeout = 5 * time.Second
	probeTimeout   = 2 * time.Second
	// unaryCallsMax leaves room for streams and probes within a node's 256 requests per connection.
	unaryCallsMax = 200
)

// node is the HTTP/2 connection to one endpoint, and the decision stream on it. Both are opened on
// demand.
type node struct {
	host       string
	origin     string
	region     string
	signer     *v4.Signer // nil for an agent
	agentToken string
	transport  http.RoundTripper
	tasks      *taskGroup
	slots      chan struct{}

	mu        sync.Mutex
	sockets   map[*socket]struct{}
	stream    *stream
	isProbing bool
}

func newEndpoint(host, origin string, tasks *taskGroup) *node {
	return &node{
		host:    host,
		origin:  origin,
		tasks:   tasks,
		slots:   make(chan struct{}, unaryCallsMax),
		sockets: make(map[*socket]struct{}),
	}
}

func newNode(host, region string, tlsConfig *tls.Config, tasks *taskGroup) *node {
	n := newEndpoint(host, "https://"+host, tasks)
	n.region, n.signer = region, v4.NewSigner()
	n.transport = &http.Transport{
		DialContext:         n.dial,
		TLSClientConfig:     tlsConfig.Clone(),
		TLSHandshakeTimeout: connectTimeout,
		ForceAttemptHTTP2:   true,
		DisableCompression:  true,
		MaxConnsPerHost:     1,
	}
	return n
}

// socket is a connection that its node can close. An http.Transport closes only idle ones.
type socket struct {
	net.Conn
	node *node
}

func (s *socket) Close() error {
	s.node.mu.Lock()
	delete(s.node.sockets, s)
	s.node.mu.Unlock()
	return s.Conn.Close()
}

func (n *node) dial(_ context.Context, network, address string) (net.Conn, error) {
	// Calls share the connection, so it does not depend on the context of the first one.
	conn, err := dialFirst(n.tasks.ctx, network, address)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := n.tasks.ctx.Err(); err != nil {
		_ = conn.Close()
		return nil, err
	}
	s := &socket{conn, n}
	n.sockets[s] = struct{}{}
	return s, nil
}

// disconnect fails all requests in flight.
func (n *node) disconnect() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for s := range n.sockets {
		_ = s.Conn.Close()
		delete(n.sockets, s)
	}
}

// probe disconnects from the node unless it answers a health check. This distinguishes a slow
// request from a connection that is hung.
func (n *node) probe() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.isProbing {
		return
	}
	n.isProbing = n.tasks.start(func() {
		ctx, cancel := context.WithTimeout(n.tasks.ctx, probeTimeout)
		defer cancel()
		emptyMessage := bytes.NewReader(make([]byte, prefixBytes))
		if request, err := n.newRequest(ctx, healthCheckPath, emptyMessage); err == nil {
			if response, err := n.send(request); err == nil {
				response.close()
			} else if ctx.Err() != nil {
				n.disconnect()
			}
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		n.isProbing = false
	})
}

func (n *node) newRequest(
	ctx context.Context, path string, body io.Reader,
) (*http.Request, *Error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, n.origin+path, body)
	if err != nil {
		return nil, newError(ReasonValidationError, "failed to create the request: %v", err)
	}
	request.ContentLength = -1
	return request, nil
}

func (n *node) send(request *http.Request) (*responseReader, *Error) {
	request.Header.Set("Content-Type", "application/grpc")
	request.Header.Set("Te", "trailers")
	request.Header.Set("User-Agent", "tidegate-go")
	response, err := n.transport.RoundTrip(request)
	if err != nil {
		return nil, unavailable(n.host, err)
	}
	isGRPC := strings.HasPrefix(response.Header.Get("Content-Type"), "application/grpc")
	if response.StatusCode != http.StatusOK || !isGRPC {
		_ = response.Body.Close()
		return nil, unavailable(n.host,
			fmt.Errorf("the response (HTTP %d) is not gRPC: check the port", response.StatusCode))
	}
	return &responseReader{n.host, response, bufio.NewReader(response.Body)}, nil
}

// rpc is a request before it is signed.
type rpc struct {
	path        string
	body        io.Reader
	payloadHash string
	credentials aws.Credentials
	tokens      []string
}

func (n *node) open(ctx context.Context, r rpc) (*responseReader, *Error) {
	request, failure := n.newRequest(ctx, r.path, r.body)
	if failure != nil {
		return nil, failure
	}
	if n.signer != nil {
		request.Header.Set("X-Amz-Content-Sha256", r.payloadHash)
		err := n.signer.SignHTTP(
			ctx, r.credentials, request, r.payloadHash, "tidegate", n.region, time.Now())
		if err != nil {
			return nil, newError(ReasonNoCredentials, "failed to sign the request: %v", err)
		}
	} else if n.agentToken != "" {
		request.Header.Set("Authorization", "Bearer "+n.agentToken)
	}
	if len(r.tokens) > 0 {
		request.Header.Set("X-Tidegate-At-Least", strings.Join(r.tokens, ","))
	}
	if deadline, ok := ctx.Deadline(); ok {
		// The margin lets the node report why it could not answer. The value has up to 8 digits.
		if timeout := time.Until(deadline).Milliseconds() * 9 / 10; 0 < timeout && timeout < 1e8 {
			request.Header.Set("Grpc-Timeout", fmt.Sprintf("%dm", timeout))
		}
	}
	return n.send(request)
}

// call sends one message, and passes the response to read.
func (a attempt) call(
	ctx context.Context, path string, tokens []string, message proto.Message,
	read func(*responseReader) *Error,
) *Error {
	frame, err := encodeFrame(message)
	if err != nil {
		return err
	}
	select {
	case a.node.slots <- struct{}{}:
		defer func() { <-a.node.slots }()
	case <-ctx.Done():
		return contextError(ctx.Err(), nil)
	}
	hash := sha256.Sum256(frame[prefixBytes:])
	response, err := a.node.open(ctx, rpc{
		path, bytes.NewReader(frame), hex.EncodeToString(hash[:]), a.credentials, tokens,
	})
	if err != nil {
		return err
	}
	defer response.close()
	return read(response)
}

func (a attempt) unary(
	ctx context.Context, path string, tokens []string, request, response proto.Message,
) *Error {
	return a.call(ctx, path, tokens, request, func(r *responseReader) *Error {
		return r.last(response)
	})
}

// taskGroup tracks a client's goroutines.
type taskGroup struct {
	// ctx is canceled when the client is closed.
	ctx    context.Context
	cancel context.CancelFunc
	mu     sync.Mutex
	wg     sync.WaitGroup
}

// start runs a task, unless the group has stopped.
func (g *taskGroup) start(task func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() != nil {
		return false
	}
	g.wg.Add(1)
	go func() {
		defer g.wg.Done()
		task()
	}()
	return true
}

func (g *taskGroup) stop() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cancel()
}
