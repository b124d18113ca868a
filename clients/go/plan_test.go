package tidegate

import (
	"strings"
	"testing"

	"tidegate.dev/go/tidegate/proto/decisionv1"
)

func TestLike(t *testing.T) {
	for _, c := range []struct {
		pattern, text string
		want          bool
	}{
		{"", "", true},
		{"", "a", false},
		{"**", "", true},
		{"a*", "a\nb", true},
		{"a*", "Ab", false},
		{"*ab", "aaab", true},
		{"*ab", "abc", false},
		{"?", "\U0001F600", true},
		{"??", "é", false},
		{"*?é", "éé", true},
		{`\*`, "*", true},
		{`\*`, "", false},
		{`\*`, "a", false},
		{`\?`, "a", false},
		{`\\*`, `\a`, true},
		{strings.Repeat("*a", 50) + "b", strings.Repeat("a", 500), false},
	} {
		if got := like(c.pattern, c.text); got != c.want {
			t.Errorf("like(%q, %q) = %v", c.pattern, c.text, got)
		}
	}
}

func TestMatches(t *testing.T) {
	type tags = map[string]string
	notRed := Not{Comparison{"team", OperatorEquals, "red"}}
	kelvin := Comparison{"unit", OperatorEqualsIgnoreASCIICase, "k"}
	for _, c := range []struct {
		filter Filter
		tags   tags
		want   bool
	}{
		{notRed, nil, true},
		{notRed, tags{"TEAM": "red"}, false},
		{notRed, tags{"Team": "blue", "team": "green"}, false},
		{Comparison{"team", OperatorLike, "*"}, nil, false},
		{kelvin, tags{"unit": "K"}, true},
		{kelvin, tags{"unit": "\u212A"}, false},
		{AllOf{notRed, kelvin}, nil, false},
		{AnyOf{kelvin, Comparison{"", OperatorEquals, "name"}}, nil, true},
	} {
		plan := Plan{Kind: PlanConditional, Filter: c.filter}
		if got := plan.Matches("name", c.tags); got != c.want {
			t.Errorf("%+v on %v = %v", c.filter, c.tags, got)
		}
	}
	if (Plan{}).Matches("name", nil) {
		t.Error("the zero plan matches")
	}
}

func TestUnknownFilterIsRejected(t *testing.T) {
	for _, operand := range []*decisionv1.Filter{
		{},
		{Node: &decisionv1.Filter_AnyOf{AnyOf: &decisionv1.FilterList{}}},
		{Node: &decisionv1.Filter_Comparison{Comparison: &decisionv1.Comparison{Operator: 99}}},
	} {
		negation := &decisionv1.Filter{Node: &decisionv1.Filter_Negation{Negation: operand}}
		if _, err := toPlan(&decisionv1.PlanResourcesResponse{Filter: negation}); err == nil {
			t.Errorf("accepted %v", negation)
		}
	}
}
