package tidegate

import (
	"context"
	"net"
	"time"
)

// headStart is how long an address has before the next one is tried too (RFC 8305, section 5).
const headStart = 250 * time.Millisecond

// dialFirst connects to whichever address of a host accepts first. Within an address family,
// net.Dialer tries them in turn, so a silent one would take longer than a call waits for a node.
func dialFirst(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	var dialer net.Dialer
	host, port, err := net.SplitHostPort(address)
	if network != "tcp" || err != nil {
		return dialer.DialContext(ctx, network, address)
	}
	untried, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	if err != nil {
		return nil, err
	}
	untried = alternateFamilies(untried)

	type result struct {
		conn net.Conn
		err  error
	}
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	attempt := func(ip net.IPAddr) {
		conn, err := dialer.DialContext(ctx, network, net.JoinHostPort(ip.String(), port))
		select {
		case results <- result{conn, err}:
		case <-returned:
			if err == nil {
				_ = conn.Close()
			}
		}
	}
	err = &net.DNSError{Err: "no address", Name: host}
	for pending := 0; pending > 0 || len(untried) > 0; {
		var next <-chan time.Time
		if len(untried) > 0 {
			go attempt(untried[0])
			untried = untried[1:]
			pending++
			next = time.After(headStart)
		}
		select {
		case <-next:
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			pending--
			err = r.err
		}
	}
	return nil, err
}

// alternateFamilies interleaves IPv4 and IPv6 addresses, so that a broken family costs one delay.
func alternateFamilies(ips []net.IPAddr) []net.IPAddr {
	var preferred, others, ordered []net.IPAddr
	for _, ip := range ips {
		if (ip.IP.To4() == nil) == (ips[0].IP.To4() == nil) {
			preferred = append(preferred, ip)
		} else {
			others = append(others, ip)
		}
	}
	for len(preferred) > 0 {
		ordered = append(ordered, preferred[0])
		preferred, others = others, preferred[1:]
	}
	return append(ordered, others...)
}
