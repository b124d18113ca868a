package tidegate

// The gRPC wire protocol, over net/http. The client chooses nodes, retries and detects hung
// connections by itself, so grpc-go would add little but its dependencies.
// See https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md.

import (
	"bufio"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"

	"google.golang.org/protobuf/proto"
)

const (
	decisionService     = "/tidegate.decision.v1.DecisionService/"
	authorizePath       = decisionService + "Authorize"
	authorizeStreamPath = decisionService + "AuthorizeStream"
	batchAuthorizePath  = decisionService + "BatchAuthorize"
	explainPath         = decisionService + "Explain"
	planResourcesPath   = decisionService + "PlanResources"
	propagationPath     = "/tidegate.propagation.v1.PropagationService/WaitForPropagation"
	applyChangeSetPath  = "/tidegate.change.v1.ChangeService/ApplyChangeSet"
	watchPath           = "/tidegate.change.v1.ChangeService/Watch"
	healthCheckPath     = "/grpc.health.v1.Health/Check"

	// prefixBytes is the size of the compression flag and the length that precede each message.
	prefixBytes      = 5
	responseBytesMax = 16 << 20
)

func encodeFrame(message proto.Message) ([]byte, *Error) {
	frame, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, prefixBytes, 256), message)
	if err != nil {
		return nil, newError(ReasonValidationError, "failed to encode the request: %v", err)
	}
	binary.BigEndian.PutUint32(frame[1:], uint32(len(frame)-prefixBytes))
	return frame, nil
}

// responseReader reads the messages of one response.
type responseReader struct {
	host     string
	response *http.Response
	body     *bufio.Reader
}

// next reads one message. If the response ends instead, it returns the status as an error.
func (r *responseReader) next(message proto.Message) *Error {
	var prefix [prefixBytes]byte
	if _, err := io.ReadFull(r.body, prefix[:]); err == io.EOF {
		return r.status()
	} else if err != nil {
		return unavailable(r.host, err)
	}
	size := binary.BigEndian.Uint32(prefix[1:])
	if prefix[0] != 0 || size > responseBytesMax {
		return newError(ReasonInvalidResponse, "the response is compressed or too large")
	}
	payload := make([]byte, size)
	if _, err := io.ReadFull(r.body, payload); err != nil {
		return unavailable(r.host, err)
	}
	if err := proto.Unmarshal(payload, message); err != nil {
		return newError(ReasonInvalidResponse, "failed to decode the response: %v", err)
	}
	return nil
}

// last reads the only message of a unary response, and its status.
func (r *responseReader) last(message proto.Message) *Error {
	if err := r.next(message); err != nil {
		return err
	}
	if _, err := r.body.ReadByte(); err == nil {
		return newError(ReasonInvalidResponse, "the response has more than one message")
	} else if err != io.EOF {
		return unavailable(r.host, err)
	}
	if r.response.Trailer.Get("Grpc-Status") != "0" {
		return r.status()
	}
	return nil
}

func (r *responseReader) close() { _ = r.response.Body.Close() }

// status converts the status of a response that ended while a message was expected.
func (r *responseReader) status() *Error {
	trailers := r.response.Trailer
	if trailers.Get("Grpc-Status") == "" {
		trailers = r.response.Header
	}
	message := trailers.Get("Grpc-Message")
	if decoded, err := url.PathUnescape(message); err == nil {
		message = decoded
	}
	if reason, metadata := parseErrorInfo(trailers.Get("Grpc-Status-Details-Bin")); reason != "" {
		retryable := metadata["retryable"] == "true"
		return &Error{Reason: reason, Message: message, Retryable: retryable, metadata: metadata}
	}
	switch code := trailers.Get("Grpc-Status"); code {
	case "", "0":
		return unavailable(r.host, errors.New("the response ended early"))
	case "1", "2", "4", "13", "14": // CANCELLED, UNKNOWN, DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE
		return unavailable(r.host, errors.New(message))
	case "8", "11": // RESOURCE_EXHAUSTED, OUT_OF_RANGE
		return newError(ReasonTooLarge, "%s", message)
	default:
		return newError(ReasonInvalidResponse, "%s returned status %s: %s", r.host, code, message)
	}
}

// parseErrorInfo reads the google.rpc.ErrorInfo in a base64-encoded google.rpc.Status.
func parseErrorInfo(encoded string) (Reason, map[string]string) {
	status, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "="))
	if err != nil {
		return "", nil
	}
	for _, field := range parseFields(status)[3] {
		detail := parseFields(field.bytes)
		if !strings.HasSuffix(string(detail.get(1).bytes), "/google.rpc.ErrorInfo") {
			continue
		}
		info := parseFields(detail.get(2).bytes)
		metadata := make(map[string]string)
		for _, field := range info[3] {
			entry := parseFields(field.bytes)
			metadata[string(entry.get(1).bytes)] = string(entry.get(2).bytes)
		}
		return Reason(info.get(1).bytes), metadata
	}
	return "", nil
}
