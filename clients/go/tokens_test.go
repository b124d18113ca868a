package tidegate

import (
	"encoding/base64"
	"reflect"
	"testing"
)

// testToken encodes pairs of a Raft group and a log index.
func testToken(pairs ...byte) string {
	bytes := append(make([]byte, tokenTagBytes), 0x0a, 1, 'c')
	for ; len(pairs) > 0; pairs = pairs[2:] {
		bytes = append(bytes, 0x12, 4, 0x08, pairs[0], 0x18, pairs[1])
	}
	return base64.RawURLEncoding.EncodeToString(bytes)
}

func expectRequired(t *testing.T, set *tokenSet, stream uint64, want ...string) {
	t.Helper()
	if got, _ := set.required(stream); !reflect.DeepEqual(got, want) {
		t.Errorf("stream %d requires %q, want %q", stream, got, want)
	}
}

// The server's tests use the same token.
func TestParseServerToken(t *testing.T) {
	got := parseToken("8s-4wItoFi9mptQU5Va1pAoBYxIECAMYCRIGCAQQAhgH")
	if want := (map[logID]uint64{{"c", 3, 0}: 9, {"c", 4, 2}: 7}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v", got)
	}
}

func TestCoveredTokensAreDropped(t *testing.T) {
	var set tokenSet
	for _, token := range []string{
		testToken(1, 5, 2, 5), testToken(1, 6), testToken(1, 4),
		"opaque", testToken(2, 6), "opaque",
	} {
		set.observe(token, 0)
	}
	expectRequired(t, &set, 0, testToken(1, 6), "opaque", testToken(2, 6))
}

func TestTokensAreSentOncePerStream(t *testing.T) {
	var set tokenSet
	read, written := testToken(1, 5), testToken(2, 5)
	set.observe(read, 7)
	set.observe(written, 0)
	expectRequired(t, &set, 7, written)
	set.confirm([]string{written}, 7)
	expectRequired(t, &set, 7)
	expectRequired(t, &set, 8, read, written)
}

func TestOverflowRequiresStrongRead(t *testing.T) {
	var set tokenSet
	for group := byte(0); group <= tokensMax; group++ {
		set.observe(testToken(group, 1), 0)
	}
	_, first := set.required(0)
	set.reset()
	set.restore(first, testToken(1, 2))
	_, second := set.required(0)
	set.restore(second, testToken(1, 3))
	if _, third := set.required(0); first == 0 || second == 0 || third != 0 {
		t.Errorf("resets: %d, %d, %d", first, second, third)
	}
}
