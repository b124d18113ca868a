package tidegate

// Failures that are hard to provoke in a real cluster. The shared cases cover the rest.

import (
	"bufio"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"tidegate.dev/go/tidegate/proto/commonv1"
	pb "tidegate.dev/go/tidegate/proto/decisionv1"
)

var (
	ctx     = context.Background()
	request = Request{Principal: "ada", Action: "docs:Read", Resource: "*"}
	allow   = &pb.Decision{Effect: pb.Effect_EFFECT_ALLOW}
)

// A fakeNode decides the requests of a stream. It returns nil to leave one unanswered.
type fakeNode func(*http.Request, *pb.AuthorizationRequest) *pb.Decision

func always(decision *pb.Decision) fakeNode {
	return func(*http.Request, *pb.AuthorizationRequest) *pb.Decision { return decision }
}

func (f fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/grpc")
	reader := responseReader{response: &http.Response{}, body: bufio.NewReader(r.Body)}
	for message := new(pb.AuthorizeStreamRequest); reader.next(message) == nil; {
		if decision := f(r, message.Request); decision != nil {
			frame, _ := encodeFrame(&pb.AuthorizeStreamResponse{
				CorrelationId: message.CorrelationId, Decision: decision,
			})
			_, _ = w.Write(frame)
			w.(http.Flusher).Flush()
		}
	}
}

// newTestClient also checks that closing the client stops all goroutines.
func newTestClient(t *testing.T, config Config, nodes ...fakeNode) *Client {
	roots := x509.NewCertPool()
	for _, node := range nodes {
		server := httptest.NewUnstartedServer(node)
		server.EnableHTTP2, server.Config.ErrorLog = true, log.New(io.Discard, "", 0)
		server.StartTLS()
		t.Cleanup(server.Close)
		roots.AddCert(server.Certificate())
		config.Endpoints = append(config.Endpoints, server.URL)
	}
	if config.RootCAs == nil {
		config.RootCAs = roots
	}
	if config.Credentials == nil {
		config.Credentials = provider(func() aws.Credentials { return key("KEY") })
	}
	if config.AttemptTimeout == 0 {
		config.AttemptTimeout = time.Minute
	}
	config.Region, config.Timeout = "eu-central-1", time.Minute
	client, err := NewClient(ctx, config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = client.Close()
		waitForGoroutines(t)
	})
	return client
}

func waitForGoroutines(t *testing.T) {
	buffer := make([]byte, 1<<20)
	for deadline := time.Now().Add(time.Minute); ; runtime.Gosched() {
		stacks := string(buffer[:runtime.Stack(buffer, true)])
		if !strings.Contains(stacks, "ClientConn") && !strings.Contains(stacks, "tidegate.(") {
			return
		} else if time.Now().After(deadline) {
			t.Fatalf("goroutines leaked:\n%s", stacks)
		}
	}
}

func key(id string) aws.Credentials {
	return aws.Credentials{AccessKeyID: id, SecretAccessKey: "secret"}
}

func provider(next func() aws.Credentials) aws.CredentialsProviderFunc {
	return func(context.Context) (aws.Credentials, error) { return next(), nil }
}

func expect(t *testing.T, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Errorf("got %v, want %v", err, target)
		}
	}
}

func TestConcurrentChecksLeaveFailingNodes(t *testing.T) {
	overloaded := always(&pb.Decision{Error: &pb.DecisionError{
		Reason: commonv1.ErrorReason_ERROR_REASON_OVERLOADED, Retryable: true,
	}})
	crashing := func(*http.Request, *pb.AuthorizationRequest) *pb.Decision {
		panic(http.ErrAbortHandler)
	}
	echo := func(_ *http.Request, r *pb.AuthorizationRequest) *pb.Decision {
		return &pb.Decision{Effect: pb.Effect_EFFECT_IMPLICIT_DENY, Message: r.Resource}
	}
	config := Config{AttemptTimeout: 20 * time.Millisecond}
	client := newTestClient(t, config, always(nil), overloaded, crashing, echo)
	var group sync.WaitGroup
	for i := 0; i < callsMax+100; i++ {
		group.Add(1)
		go func(resource string) {
			defer group.Done()
			err := client.Require(ctx, Request{AsCaller: true, Resource: resource})
			var denied *DeniedError
			if !errors.As(err, &denied) || denied.Decision.Message != resource {
				t.Errorf("%s: %v", resource, err)
			}
		}(fmt.Sprint(i))
	}
	group.Wait()
}

func TestStreamIsSignedAgainWithNewCredentials(t *testing.T) {
	var count atomic.Int32
	expiring := provider(func() aws.Credentials {
		credentials := key(fmt.Sprint("KEY", count.Add(1)))
		credentials.CanExpire = true
		return credentials
	})
	echo := func(r *http.Request, _ *pb.AuthorizationRequest) *pb.Decision {
		return &pb.Decision{Effect: pb.Effect_EFFECT_ALLOW, Message: r.Header.Get("Authorization")}
	}
	client := newTestClient(t, Config{Credentials: expiring}, echo)
	for _, want := range []string{"=KEY1/", "=KEY2/"} {
		if got, err := client.Check(ctx, request); !strings.Contains(got.Message, want) {
			t.Errorf("got %q and %v, want %s", got.Message, err, want)
		}
	}
}

func TestCancelAndCloseEndCalls(t *testing.T) {
	interrupts := make(chan func(), 1)
	interrupting := func(*http.Request, *pb.AuthorizationRequest) *pb.Decision {
		(<-interrupts)()
		return nil
	}
	client := newTestClient(t, Config{}, interrupting)
	canceled, cancel := context.WithCancel(ctx)
	interrupts <- cancel
	expect(t, client.Require(canceled, request), ReasonCanceled, context.Canceled)
	interrupts <- func() { _ = client.Close() }
	expect(t, client.Require(ctx, request), ReasonClosed)
	expect(t, client.Require(ctx, request), ReasonClosed)
}

func TestDeadline(t *testing.T) {
	short, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()
	err := newTestClient(t, Config{}, always(nil)).Require(short, request)
	expect(t, err, ReasonDeadlineExceeded, context.DeadlineExceeded)
}

func TestMalformedDecisionIsAnError(t *testing.T) {
	failed := &pb.Decision{Effect: pb.Effect_EFFECT_ALLOW, Error: &pb.DecisionError{}}
	for _, decision := range []*pb.Decision{{}, {Effect: 99}, failed} {
		t.Run(decision.String(), func(t *testing.T) {
			got, err := newTestClient(t, Config{}, always(decision)).Check(ctx, request)
			if got.Allowed() || !errors.As(err, new(*Error)) || errors.Is(err, ErrDenied) {
				t.Errorf("got %+v and %v", got, err)
			}
		})
	}
}

func TestCertificateIsVerified(t *testing.T) {
	client := newTestClient(t, Config{RootCAs: x509.NewCertPool()}, always(allow))
	if err := client.Require(ctx, request); !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Errorf("got %v", err)
	}
}

func TestAmbiguousRequestsAreRejected(t *testing.T) {
	client := newTestClient(t, Config{}, always(allow))
	for _, r := range []Request{
		{},
		{Principal: "ada", AsCaller: true},
		{Principal: "role", Subject: &Subject{}},
		{Principal: "role", WebIdentityToken: aws.String("")},
		{Principal: "ada", Tags: map[string]string{"Team": "a", "team": "b"}},
		{Principal: "ada", Resource: "\xff"},
	} {
		expect(t, client.Require(ctx, r), ReasonValidationError)
	}
}

func TestInvalidEndpointsAreRejected(t *testing.T) {
	for _, endpoint := range []string{"", "a:1", "http://a:1", "https://a:1/b", "https://u@a:1"} {
		if _, err := parseEndpoint(endpoint); err == nil {
			t.Errorf("accepted %q", endpoint)
		}
	}
}
