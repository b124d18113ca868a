// Command driver runs the shared cases of the client libraries. See clients/testdata/README.md.
//
// It is in testdata so that the IAM client does not become a dependency of the module.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/iam"

	"tidegate.dev/go/tidegate"
)

type object = map[string]any

type request struct {
	Principal        *string
	Subject          *tidegate.Subject
	Action, Resource string
	Tags             map[string]string
	Context          map[string][]string
	WebIdentityToken *string  `json:"web_identity_token"`
	ResourcePolicy   string   `json:"resource_policy"`
	ResourceOwner    string   `json:"resource_owner"`
	IncludeMessage   bool     `json:"include_message"`
	AbsentKeys       []string `json:"absent_keys"`
}

func (r request) convert() tidegate.Request {
	converted := tidegate.Request{
		AsCaller: r.Principal == nil, Subject: r.Subject, WebIdentityToken: r.WebIdentityToken,
		Action: r.Action, Resource: r.Resource, Tags: r.Tags, Context: r.Context,
		ResourcePolicy: r.ResourcePolicy, ResourceOwner: r.ResourceOwner,
		IncludeMessage: r.IncludeMessage, AbsentKeys: r.AbsentKeys,
	}
	if r.Principal != nil {
		converted.Principal = *r.Principal
	}
	return converted
}

type command struct {
	request
	Op          string
	TimeoutMs   time.Duration `json:"timeout_ms"`
	Consistency struct {
		Strong    bool
		BoundedMs *time.Duration `json:"bounded_ms"`
	}
	Endpoints   []string
	Credentials *struct {
		ID     string `json:"access_key_id"`
		Secret string `json:"secret_access_key"`
	}
	Requests []request
	Rows     []struct {
		Name string
		Tags map[string]string
	}
	Token, User, Name, Document string
	BenchRequest                request `json:"request"`
	Count, Concurrency          int64
	Steps                       []tidegate.Step
	Preconditions               []tidegate.Precondition
	DryRun                      bool   `json:"dry_run"`
	RequestID                   string `json:"request_id"`
	AllAccounts                 bool   `json:"all_accounts"`
}

func (c command) options() []tidegate.CallOption {
	if c.Consistency.Strong {
		return []tidegate.CallOption{tidegate.Strong()}
	} else if bound := c.Consistency.BoundedMs; bound != nil {
		return []tidegate.CallOption{tidegate.Bounded(*bound * time.Millisecond)}
	}
	return nil
}

func failure(err error) object {
	var e *tidegate.Error
	if !errors.As(err, &e) {
		e = &tidegate.Error{Reason: "DRIVER", Message: err.Error()}
	}
	return object{"error": object{
		"reason": string(e.Reason), "retryable": e.Retryable, "message": e.Message,
		"step": optional(e.Step()), "precondition": optional(e.Precondition()),
		"outcome_unknown": e.OutcomeUnknown,
	}}
}

func optional(index int, ok bool) any {
	if !ok {
		return nil
	}
	return index
}

func decision(d tidegate.Decision, err error) object {
	if err != nil {
		return failure(err)
	}
	statements := []object{}
	for _, s := range d.Statements {
		statements = append(statements, object{"policy": s.Policy, "sid": s.Sid})
	}
	result := object{
		"allowed": d.Allowed(), "effect": d.Effect, "message": d.Message, "token": d.Token,
		"node": d.Node, "decision_id": d.DecisionID, "statements": statements,
		"quarantine": nil, "staleness_ms": nil,
	}
	if q := d.Quarantine; q != nil {
		result["quarantine"] = object{"id": q.ID, "reason": q.Reason}
	}
	if d.Staleness != tidegate.UnknownStaleness {
		result["staleness_ms"] = d.Staleness.Seconds() * 1000
	}
	return result
}

var (
	client *tidegate.Client
	watch  *tidegate.Watch
)

func run(c command) (object, error) {
	ctx, r, options := context.Background(), c.convert(), c.options()
	if c.TimeoutMs > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.TimeoutMs*time.Millisecond)
		defer cancel()
	}
	switch c.Op {
	case "open":
		return object{}, open(ctx, c)
	case "check":
		return decision(client.Check(ctx, r, options...)), nil
	case "require":
		var denied *tidegate.DeniedError
		if err := client.Require(ctx, r, options...); errors.As(err, &denied) {
			return object{"denied": decision(denied.Decision, nil)}, nil
		} else if err != nil {
			return nil, err
		}
		return object{"allowed": true, "effect": tidegate.EffectAllow}, nil
	case "batch":
		return batch(ctx, c)
	case "concurrent":
		results := make([]object, len(c.Requests))
		parallel(len(results), func(i int) {
			results[i] = decision(client.Check(ctx, c.Requests[i].convert(), options...))
		})
		return object{"results": results}, nil
	case "explain":
		e, err := client.Explain(ctx, r, options...)
		keys := append([]string{}, e.MissingKeys...)
		d := decision(e.Decision, nil)
		return object{"decision": d, "text": e.Text, "missing_keys": keys}, err
	case "plan":
		plan, err := client.Plan(ctx, r, options...)
		matches := []bool{}
		for _, row := range c.Rows {
			matches = append(matches, plan.Matches(row.Name, row.Tags))
		}
		return object{"kind": plan.Kind, "matches": matches}, err
	case "observe":
		client.Observe(c.Token)
		return object{}, nil
	case "token":
		return object{"token": client.Token()}, nil
	case "wait":
		return object{}, client.WaitForPropagation(ctx, c.Token)
	case "put_user_policy":
		return object{}, putUserPolicy(ctx, c)
	case "bench":
		return bench(ctx, c)
	}
	return runChanges(ctx, c)
}

func runChanges(ctx context.Context, c command) (_ object, err error) {
	switch c.Op {
	case "apply":
		a, err := client.ApplyChangeSet(ctx, tidegate.ChangeSet{
			Steps: c.Steps, Preconditions: c.Preconditions, DryRun: c.DryRun, RequestID: c.RequestID,
		})
		return object{
			"outputs": a.Outputs, "token": a.Token, "revision": a.Revision, "request_id": a.RequestID,
		}, err
	case "watch":
		watch, err = client.Watch(tidegate.WatchOptions{Token: c.Token, AllAccounts: c.AllAccounts})
		return object{}, err
	case "next":
		event, err := watch.Next(ctx)
		return fromEvent(event), err
	case "close_watch":
		return object{}, watch.Close()
	}
	return nil, fmt.Errorf("unknown command %q", c.Op)
}

func fromEvent(event tidegate.Event) object {
	switch e := event.(type) {
	case tidegate.Changes:
		changes := []object{}
		for _, c := range e {
			changes = append(changes, object{
				"account": c.Account, "arn": c.ARN, "revision": c.Revision, "deleted": c.Deleted,
			})
		}
		return object{"changes": changes}
	case tidegate.Checkpoint:
		tokens := object{"token": e.Token, "consistency_token": e.ConsistencyToken}
		return object{"checkpoint": tokens}
	case tidegate.Reset:
		return object{"reset": e.Reason}
	}
	return nil
}

func open(ctx context.Context, c command) (err error) {
	if client != nil {
		_ = client.Close()
	}
	settings := tidegate.Config{Endpoints: c.Endpoints}
	if keys := c.Credentials; keys != nil {
		settings.Credentials = credentials.NewStaticCredentialsProvider(keys.ID, keys.Secret, "")
	}
	client, err = tidegate.NewClient(ctx, settings)
	return err
}

func batch(ctx context.Context, c command) (object, error) {
	var requests []tidegate.Request
	for _, r := range c.Requests {
		requests = append(requests, r.convert())
	}
	results, err := client.CheckBatch(ctx, requests, c.options()...)
	converted := []object{}
	for _, result := range results {
		converted = append(converted, decision(result.Decision, result.Err))
	}
	return object{"results": converted}, err
}

func putUserPolicy(ctx context.Context, c command) error {
	cfg, err := config.LoadDefaultConfig(ctx)
	if err != nil {
		return err
	}
	cfg.APIOptions = append(cfg.APIOptions, client.ObserveWrites)
	endpoint := iam.EndpointResolverFromURL(os.Getenv("AWS_ENDPOINT_URL_IAM"))
	service := iam.NewFromConfig(cfg, iam.WithEndpointResolver(endpoint))
	_, err = service.PutUserPolicy(ctx, &iam.PutUserPolicyInput{
		UserName: &c.User, PolicyName: &c.Name, PolicyDocument: &c.Document,
	})
	return err
}

func bench(ctx context.Context, c command) (object, error) {
	var started atomic.Int64
	errs := make(chan error, c.Concurrency)
	r, options, start := c.BenchRequest.convert(), c.options(), cpuTime()
	parallel(int(c.Concurrency), func(int) {
		for started.Add(1) <= c.Count {
			if err := client.Require(ctx, r, options...); err != nil {
				errs <- err
				return
			}
		}
	})
	close(errs)
	return object{"cpu_seconds": (cpuTime() - start).Seconds()}, <-errs
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func parallel(count int, task func(int)) {
	var group sync.WaitGroup
	group.Add(count)
	for i := 0; i < count; i++ {
		go func(i int) {
			defer group.Done()
			task(i)
		}(i)
	}
	group.Wait()
}

func main() {
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var c command
		if err := input.Decode(&c); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		result, err := run(c)
		if err != nil {
			result = failure(err)
		}
		if err := output.Encode(result); err != nil {
			log.Fatal(err)
		}
	}
}
