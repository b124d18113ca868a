package tidegate

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/net/http2"
)

// newAgent returns the connection to a local agent. It is not encrypted, and its calls are not
// signed.
func newAgent(agent, tokenFile string, tasks *taskGroup) (*node, error) {
	network, address, err := parseAgent(agent)
	if err != nil {
		return nil, err
	}
	n := newEndpoint(agent, "http://localhost", tasks)
	if tokenFile != "" {
		if n.agentToken, err = readToken(tokenFile); err != nil {
			return nil, err
		}
	}
	n.transport = &http2.Transport{
		AllowHTTP: true,
		DialTLSContext: func(ctx context.Context, _, _ string, _ *tls.Config) (net.Conn, error) {
			return n.dial(ctx, network, address)
		},
		DisableCompression:         true,
		StrictMaxConcurrentStreams: true,
	}
	return n, nil
}

func parseAgent(agent string) (network, address string, err error) {
	if path := strings.TrimPrefix(agent, "unix:"); path != agent && path != "" {
		path, err := filepath.Abs(path)
		return "unix", path, err
	}
	if host := strings.TrimPrefix(agent, "http://"); host != agent {
		parsed, err := netip.ParseAddrPort(strings.TrimSuffix(host, "/"))
		if err == nil && parsed.Addr().IsLoopback() {
			return "tcp", parsed.String(), nil
		}
	}
	const forms = "unix:PATH or http://127.0.0.1:PORT"
	return "", "", fmt.Errorf("the agent %q is not of the form %s", agent, forms)
}

func readToken(path string) (string, error) {
	contents, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("failed to read the agent's token: %w", err)
	}
	token := strings.TrimSpace(strings.TrimPrefix(string(contents), "\ufeff"))
	if token == "" || strings.IndexFunc(token, func(r rune) bool { return r < '!' || r > '~' }) >= 0 {
		return "", fmt.Errorf("%s does not contain a token", path)
	}
	return token, nil
}
