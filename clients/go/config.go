package tidegate

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsconfig "github.com/aws/aws-sdk-go-v2/config"
)

// Config configures a [Client]. Every field is optional.
type Config struct {
	// Endpoints are the gRPC addresses of the nodes, as https://HOST:PORT. The client uses the
	// first one until it fails. The default is the comma-separated list in TIDEGATE_ENDPOINTS.
	Endpoints []string
	// Agent is a local `tidegate agent` to use instead of nodes, as unix:PATH or
	// http://127.0.0.1:PORT. It needs no credentials. The default is TIDEGATE_AGENT, unless
	// Endpoints is set.
	Agent string
	// AgentTokenFile is the agent's token file. The default is TIDEGATE_AGENT_TOKEN_FILE.
	AgentTokenFile string
	// Credentials sign the requests. The default is the AWS SDK's credential chain.
	Credentials aws.CredentialsProvider
	// Region is the signing region. Nodes accept any. The default is the AWS SDK's.
	Region string
	// RootCAs verify the nodes' certificates. The default is the file in AWS_CA_BUNDLE or the AWS
	// profile's ca_bundle, or else the system's roots.
	RootCAs *x509.CertPool
	// Timeout limits a call whose context has no deadline. The default is 5 seconds.
	Timeout time.Duration
	// AttemptTimeout is how long a call waits for one node before it tries the next. It doubles
	// each time it expires. The default is 1 second.
	AttemptTimeout time.Duration
}

// withDefaults fills in the fields that are not set.
func (c Config) withDefaults(ctx context.Context) (Config, error) {
	if c.Timeout <= 0 {
		c.Timeout = 5 * time.Second
	}
	if c.AttemptTimeout <= 0 {
		c.AttemptTimeout = time.Second
	}
	if c.Agent == "" && len(c.Endpoints) == 0 {
		c.Agent = os.Getenv("TIDEGATE_AGENT")
	}
	if c.Agent != "" {
		if len(c.Endpoints) > 0 {
			return c, errors.New("set either Config.Endpoints or Config.Agent, not both")
		}
		if c.AgentTokenFile == "" {
			c.AgentTokenFile = os.Getenv("TIDEGATE_AGENT_TOKEN_FILE")
		}
		return c, nil
	}
	if len(c.Endpoints) == 0 {
		c.Endpoints = splitList(os.Getenv("TIDEGATE_ENDPOINTS"))
	}
	if len(c.Endpoints) == 0 {
		return c, errors.New("no endpoints: set TIDEGATE_ENDPOINTS or Config.Endpoints")
	}
	if c.Credentials != nil && c.Region != "" && c.RootCAs != nil {
		return c, nil
	}

	loaded, err := awsconfig.LoadDefaultConfig(ctx, awsconfig.WithDefaultRegion("us-east-1"))
	if err != nil {
		return c, fmt.Errorf("failed to load the AWS configuration: %w", err)
	}
	if c.Credentials == nil {
		c.Credentials = loaded.Credentials
	}
	if c.Region == "" {
		c.Region = loaded.Region
	}
	if path := caBundlePath(loaded); c.RootCAs == nil && path != "" {
		bundle, err := os.ReadFile(path)
		if err != nil {
			return c, fmt.Errorf("failed to read the CA bundle: %w", err)
		}
		if c.RootCAs = x509.NewCertPool(); !c.RootCAs.AppendCertsFromPEM(bundle) {
			return c, fmt.Errorf("the CA bundle %s contains no certificates", path)
		}
	}
	return c, nil
}

func caBundlePath(loaded aws.Config) string {
	path := os.Getenv("AWS_CA_BUNDLE")
	for _, source := range loaded.ConfigSources {
		if shared, ok := source.(awsconfig.SharedConfig); ok && path == "" {
			path = shared.CustomCABundle
		}
	}
	return path
}

func (c Config) credentialsCache() *aws.CredentialsCache {
	if cache, ok := c.Credentials.(*aws.CredentialsCache); ok {
		return cache
	}
	return aws.NewCredentialsCache(c.Credentials)
}

func (c Config) tlsConfig() *tls.Config {
	return &tls.Config{RootCAs: c.RootCAs, MinVersion: tls.VersionTLS12}
}

func parseEndpoint(endpoint string) (host string, err error) {
	parsed, err := url.Parse(endpoint)
	if err != nil || parsed.Hostname() == "" ||
		strings.TrimSuffix(endpoint, "/") != "https://"+parsed.Host {
		return "", fmt.Errorf("the endpoint %q is not of the form https://HOST:PORT", endpoint)
	}
	// The signer removes the default port too, but with it the brackets of an IPv6 address.
	return strings.TrimSuffix(parsed.Host, ":443"), nil
}
