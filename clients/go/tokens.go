package tidegate

import (
	"encoding/base64"
	"strings"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	// tokensMax is the number of consistency tokens that a node accepts in one request.
	tokensMax = 32
	// tokenBytesMax exceeds the size of every valid token.
	tokenBytesMax = 1024
	// tokenTagBytes is the length of the authentication tag that precedes a token's payload.
	tokenTagBytes = 16
)

// logID identifies one generation of a Raft group's log.
type logID struct {
	cluster           string
	group, generation uint64
}

type storedToken struct {
	text string
	// positions is empty if the format is unknown. Such a token is never compared with others.
	positions map[logID]uint64
	// stream is the ID of the last stream whose node is known to cover the token, or zero.
	stream uint64
}

// tokenSet holds the consistency tokens that a client has seen, except for those that the others
// cover. It reads their log positions because responses arrive in any order.
//
// If the tokens overflow or a node rejects them, the set is reset. No read may be sent until a
// strong read, which covers every acknowledged write, has restored it.
type tokenSet struct {
	mu               sync.Mutex
	tokens           []storedToken
	resets, restored uint64
}

// observe adds a token that was received on the given stream, or on none if stream is zero.
func (s *tokenSet) observe(text string, stream uint64) {
	if text == "" {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.markLocked(text, stream) {
		return
	}
	s.tokens = append(s.tokens, storedToken{text, parseToken(text), stream})
	// Of two equivalent tokens the newer one remains, since it has the cluster's current key.
	for i := 0; i < len(s.tokens); {
		if s.isRedundant(i) {
			s.tokens = append(s.tokens[:i], s.tokens[i+1:]...)
		} else {
			i++
		}
	}
	if len(s.tokens) > tokensMax {
		s.tokens, s.resets = nil, s.resets+1
	}
}

func (s *tokenSet) isRedundant(index int) bool {
	for log, position := range s.tokens[index].positions {
		isCovered := false
		for i, other := range s.tokens {
			if reached, ok := other.positions[log]; ok && i != index && reached >= position {
				isCovered = true
			}
		}
		if !isCovered {
			return false
		}
	}
	return len(s.tokens[index].positions) > 0
}

func (s *tokenSet) markLocked(text string, stream uint64) (found bool) {
	for i := range s.tokens {
		if s.tokens[i].text == text {
			if stream != 0 {
				s.tokens[i].stream = stream
			}
			return true
		}
	}
	return false
}

// confirm records that a stream's node covers the tokens. Its view never goes back, so they need
// not be sent on that stream again.
func (s *tokenSet) confirm(tokens []string, stream uint64) {
	if len(tokens) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, text := range tokens {
		s.markLocked(text, stream)
	}
}

// required returns the tokens to send on a stream, or all of them if stream is zero. If reset is
// not zero, the caller must first make a strong read and pass reset to restore.
func (s *tokenSet) required(stream uint64) (tokens []string, reset uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, token := range s.tokens {
		if stream == 0 || token.stream != stream {
			tokens = append(tokens, token.text)
		}
	}
	if s.restored < s.resets {
		reset = s.resets
	}
	return tokens, reset
}

func (s *tokenSet) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tokens, s.resets = nil, s.resets+1
}

// restore records the token of a strong read that began after the given reset.
func (s *tokenSet) restore(reset uint64, text string) {
	s.observe(text, 0)
	s.mu.Lock()
	defer s.mu.Unlock()
	if reset > s.restored {
		s.restored = reset
	}
}

func splitList(lists ...string) []string {
	isSeparator := func(r rune) bool { return r == ',' || r == ' ' }
	return strings.FieldsFunc(strings.Join(lists, ","), isSeparator)
}

// isWellFormed reports whether a token can be sent to a node without breaking the request.
func isWellFormed(token string) bool {
	isUnprintable := func(r rune) bool { return r <= ' ' || r > '~' }
	return len(token) <= tokenBytesMax && strings.IndexFunc(token, isUnprintable) < 0
}

// parseToken returns the log positions of a token, or nothing if its format is unknown.
func parseToken(text string) map[logID]uint64 {
	bytes, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(bytes) < tokenTagBytes {
		return nil
	}
	payload := parseFields(bytes[tokenTagBytes:])
	cluster := string(payload.get(1).bytes)
	positions := make(map[logID]uint64)
	for _, field := range payload[2] {
		p := parseFields(field.bytes)
		positions[logID{cluster, p.get(1).varint, p.get(2).varint}] = p.get(3).varint
	}
	return positions
}

// fields is a protobuf message for which there is no generated type.
type fields map[protowire.Number][]field

type field struct {
	varint uint64
	bytes  []byte
}

func (f fields) get(number protowire.Number) field {
	if values := f[number]; len(values) > 0 {
		return values[len(values)-1]
	}
	return field{}
}

// parseFields returns nil if the message is malformed.
func parseFields(message []byte) fields {
	result := make(fields)
	for len(message) > 0 {
		number, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		_, _, tagSize := protowire.ConsumeTag(message)
		var value field
		switch kind {
		case protowire.VarintType:
			value.varint, _ = protowire.ConsumeVarint(message[tagSize:])
		case protowire.BytesType:
			value.bytes, _ = protowire.ConsumeBytes(message[tagSize:])
		}
		result[number] = append(result[number], value)
		message = message[size:]
	}
	return result
}
