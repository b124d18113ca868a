package tidegate_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"tidegate.dev/go/tidegate"
)

func Example() {
	ctx := context.Background()
	client, err := tidegate.NewClient(ctx, tidegate.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	err = client.Require(ctx, tidegate.Request{
		Principal: "arn:aws:iam::000000000001:user/ada",
		Action:    "docs:Read",
		Resource:  "arn:aws:docs::000000000001:document/17",
		Tags:      map[string]string{"team": "blue"},
	})
	switch {
	case errors.Is(err, tidegate.ErrDenied):
		fmt.Println("403 Forbidden")
	case err != nil:
		fmt.Println("503 Service Unavailable")
	default:
		fmt.Println("200 OK")
	}
}

func ExamplePlan_Matches() {
	// Client.Plan returns a plan like this one.
	plan := tidegate.Plan{Kind: tidegate.PlanConditional, Filter: tidegate.AnyOf{
		tidegate.Comparison{Operator: tidegate.OperatorLike, Value: "public/*"},
		tidegate.Comparison{Tag: "team", Operator: tidegate.OperatorEquals, Value: "blue"},
	}}
	fmt.Println(plan.Matches("public/faq", nil))
	fmt.Println(plan.Matches("roadmap", map[string]string{"team": "blue"}))
	fmt.Println(plan.Matches("salaries", map[string]string{"team": "red"}))
	// Output:
	// true
	// true
	// false
}
