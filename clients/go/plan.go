package tidegate

import (
	"strconv"
	"strings"
	"unicode/utf8"

	"tidegate.dev/go/tidegate/proto/decisionv1"
)

// PlanKind tells whether a plan depends on the resource.
type PlanKind string

// The kinds of plans.
const (
	PlanAlways      PlanKind = "always"
	PlanNever       PlanKind = "never"
	PlanConditional PlanKind = "conditional"
)

// Plan is the condition under which a principal may perform an action on resources of one type.
type Plan struct {
	Kind PlanKind
	// Filter is the condition of a conditional plan, and nil otherwise.
	Filter Filter
	Metadata
}

// Matches reports whether the action is allowed on a resource. The name is the part of its ARN
// after the prefix. Tag keys are case-insensitive; a resource with two keys that differ only in
// case never matches, just as [Client.Check] rejects it.
func (p Plan) Matches(name string, tags map[string]string) bool {
	lowered := make(map[string]string, len(tags))
	for key, value := range tags {
		lowered[lowerASCII(key)] = value
	}
	if len(lowered) < len(tags) {
		return false
	}
	return p.Kind == PlanAlways || (p.Filter != nil && p.Filter.matches(name, lowered))
}

// Filter is a condition on a resource's name and tags: an [AllOf], [AnyOf], [Not] or [Comparison].
// It is true or false, never null.
type Filter interface {
	matches(name string, tags map[string]string) bool
}

// AllOf is true if every operand is true.
type AllOf []Filter

// AnyOf is true if at least one operand is true.
type AnyOf []Filter

// Not is true if its operand is false.
type Not struct {
	Operand Filter
}

// Comparison tests a resource's name or one tag. It is false if the resource lacks the tag.
type Comparison struct {
	// Tag is the tag key, in lowercase. It is empty for the name.
	Tag      string
	Operator Operator
	Value    string
}

// Operator is the operator of a [Comparison].
type Operator string

const (
	// OperatorExists tests that the resource has the tag.
	OperatorExists Operator = "exists"
	// OperatorEquals tests for case-sensitive equality.
	OperatorEquals Operator = "equals"
	// OperatorEqualsIgnoreASCIICase tests for equality after converting A to Z, and no other
	// characters, to lowercase. The comparison's value is already converted.
	OperatorEqualsIgnoreASCIICase Operator = "equals_ignore_ascii_case"
	// OperatorLike matches the whole string against a case-sensitive pattern. "*" matches any
	// sequence of code points and "?" matches one. A backslash makes the next character literal.
	OperatorLike Operator = "like"

	// OperatorNumberLessThan tests that the tag is a decimal number that is less than the value.
	// Both are rounded to a float64. Numeric and date tests are false if the tag does not parse.
	OperatorNumberLessThan Operator = "number_less_than"
	// OperatorNumberLessThanEquals tests that the tag is a number that is at most the value.
	OperatorNumberLessThanEquals Operator = "number_less_than_equals"
	// OperatorNumberGreaterThan tests that the tag is a number that is greater than the value.
	OperatorNumberGreaterThan Operator = "number_greater_than"
	// OperatorNumberGreaterThanEquals tests that the tag is a number that is at least the value.
	OperatorNumberGreaterThanEquals Operator = "number_greater_than_equals"
	// OperatorDateLessThan tests that the tag is a date before the value, which is in milliseconds
	// since the Unix epoch.
	OperatorDateLessThan Operator = "date_less_than"
	// OperatorDateGreaterThanEquals tests that the tag is a date at or after the value.
	OperatorDateGreaterThanEquals Operator = "date_greater_than_equals"
)

func (f AllOf) matches(name string, tags map[string]string) bool {
	for _, operand := range f {
		if !operand.matches(name, tags) {
			return false
		}
	}
	return true
}

func (f AnyOf) matches(name string, tags map[string]string) bool {
	for _, operand := range f {
		if operand.matches(name, tags) {
			return true
		}
	}
	return false
}

func (f Not) matches(name string, tags map[string]string) bool {
	return !f.Operand.matches(name, tags)
}

func (f Comparison) matches(name string, tags map[string]string) bool {
	value, exists := name, true
	if f.Tag != "" {
		value, exists = tags[f.Tag]
	}
	switch f.Operator {
	case OperatorExists:
		return exists
	case OperatorEquals:
		return exists && value == f.Value
	case OperatorEqualsIgnoreASCIICase:
		return exists && lowerASCII(value) == f.Value
	case OperatorLike:
		return exists && like(f.Value, value)
	case OperatorNumberLessThan:
		return parseNumber(value) < parseNumber(f.Value)
	case OperatorNumberLessThanEquals:
		return parseNumber(value) <= parseNumber(f.Value)
	case OperatorNumberGreaterThan:
		return parseNumber(value) > parseNumber(f.Value)
	case OperatorNumberGreaterThanEquals:
		return parseNumber(value) >= parseNumber(f.Value)
	case OperatorDateLessThan, OperatorDateGreaterThanEquals:
		millis, isDate := parseDate(value)
		bound, err := strconv.ParseInt(f.Value, 10, 64)
		return isDate && err == nil && (millis < bound) == (f.Operator == OperatorDateLessThan)
	}
	return false
}

func lowerASCII(text string) string {
	bytes := []byte(text)
	for i, b := range bytes {
		if 'A' <= b && b <= 'Z' {
			bytes[i] = b + 'a' - 'A'
		}
	}
	return string(bytes)
}

// like backtracks only to the last "*", so it takes at most len(pattern)*len(text) steps.
func like(pattern, text string) bool {
	var hasStar bool
	var starPattern, starText string
	for text != "" {
		_, size := utf8.DecodeRuneInString(text)
		literal := strings.TrimPrefix(pattern, `\`)
		switch {
		case strings.HasPrefix(pattern, "*"):
			pattern = pattern[1:]
			hasStar, starPattern, starText = true, pattern, text
		case strings.HasPrefix(pattern, "?"):
			pattern, text = pattern[1:], text[size:]
		case strings.HasPrefix(literal, text[:size]):
			pattern, text = literal[size:], text[size:]
		case hasStar:
			_, size = utf8.DecodeRuneInString(starText)
			starText = starText[size:]
			pattern, text = starPattern, starText
		default:
			return false
		}
	}
	return strings.Trim(pattern, "*") == ""
}

func toPlan(response *decisionv1.PlanResourcesResponse) (Plan, *Error) {
	plan := Plan{Kind: PlanNever, Metadata: toMetadata(response.ConsistencyMetadata)}
	if root, ok := response.Filter.GetNode().(*decisionv1.Filter_Constant); ok {
		if root.Constant {
			plan.Kind = PlanAlways
		}
		return plan, nil
	}
	plan.Kind = PlanConditional
	if plan.Filter = toFilter(response.Filter); plan.Filter == nil {
		return Plan{}, newError(ReasonInvalidResponse,
			"the plan contains a condition that this client does not support: upgrade the client")
	}
	return plan, nil
}

// toFilter returns nil if any part of the message is unknown or malformed.
func toFilter(message *decisionv1.Filter) Filter {
	switch node := message.GetNode().(type) {
	case *decisionv1.Filter_AllOf:
		if operands := toOperands(node.AllOf); operands != nil {
			return AllOf(operands)
		}
	case *decisionv1.Filter_AnyOf:
		if operands := toOperands(node.AnyOf); operands != nil {
			return AnyOf(operands)
		}
	case *decisionv1.Filter_Negation:
		if operand := toFilter(node.Negation); operand != nil {
			return Not{operand}
		}
	case *decisionv1.Filter_Comparison:
		c := node.Comparison
		if operator := toOperator(c.GetOperator()); operator != "" {
			return Comparison{Tag: c.Tag, Operator: operator, Value: c.Value}
		}
	}
	return nil
}

func toOperands(list *decisionv1.FilterList) []Filter {
	var operands []Filter
	for _, message := range list.GetOperands() {
		operand := toFilter(message)
		if operand == nil {
			return nil
		}
		operands = append(operands, operand)
	}
	return operands
}

func toOperator(operator decisionv1.ComparisonOperator) Operator {
	switch operator {
	case decisionv1.ComparisonOperator_COMPARISON_OPERATOR_EXISTS:
		return OperatorExists
	case decisionv1.ComparisonOperator_COMPARISON_OPERATOR_EQUALS:
		return OperatorEquals
	case decisionv1.ComparisonOperator_COMPARISON_OPERATOR_EQUALS_IGNORE_ASCII_CASE:
		return OperatorEqualsIgnoreASCIICase
	case decisionv1.ComparisonOperator_COMPARISON_OPERATOR_LIKE:
		return OperatorLike
	case decisionv1.ComparisonOperator_COMPARISON_OPERATOR_NUMBER_LESS_THAN:
		return OperatorNumberLessThan
	case decisionv1.ComparisonOperator_COMPARISON_OPERATOR_NUMBER_LESS_THAN_EQUALS:
		return OperatorNumberLessThanEquals
	case decisionv1.ComparisonOperator_COMPARISON_OPERATOR_NUMBER_GREATER_THAN:
		return OperatorNumberGreaterThan
	case decisionv1.ComparisonOperator_COMPARISON_OPERATOR_NUMBER_GREATER_THAN_EQUALS:
		return OperatorNumberGreaterThanEquals
	case decisionv1.ComparisonOperator_COMPARISON_OPERATOR_DATE_LESS_THAN:
		return OperatorDateLessThan
	case decisionv1.ComparisonOperator_COMPARISON_OPERATOR_DATE_GREATER_THAN_EQUALS:
		return OperatorDateGreaterThanEquals
	}
	return ""
}
