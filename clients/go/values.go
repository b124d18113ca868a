package tidegate

import (
	"math"
	"regexp"
	"strconv"
	"time"
)

var (
	numberSyntax = regexp.MustCompile(`^[+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?$`)
	epochSyntax  = regexp.MustCompile(`^\d{5,}$`)
	dateSyntax   = regexp.MustCompile(`^(\d{4})(?:-(\d\d)(?:-(\d\d)` +
		`(?:T(\d\d):(\d\d)(?::(\d\d)(?:\.(\d+))?)?(?:Z|([+-])(\d\d):(\d\d)))?)?)?$`)
)

// parseNumber parses a number as policies do. It returns NaN, which fails every comparison, if the
// text is not a number.
func parseNumber(text string) float64 {
	if !numberSyntax.MatchString(text) {
		return math.NaN()
	}
	// A number that is out of range is infinite.
	number, _ := strconv.ParseFloat(text, 64)
	return number
}

// parseDate parses a date as policies do, and returns milliseconds since the Unix epoch.
func parseDate(text string) (int64, bool) {
	if epochSyntax.MatchString(text) {
		seconds, err := strconv.ParseInt(text, 10, 64)
		return seconds * 1000, err == nil && seconds <= math.MaxInt64/1000
	}
	parts := dateSyntax.FindStringSubmatch(text)
	if parts == nil {
		return 0, false
	}
	field := func(n, fallback int) int {
		if value, err := strconv.Atoi(parts[n]); err == nil {
			return value
		}
		return fallback
	}
	parts[7] = (parts[7] + "000")[:3]
	month, hour, minute, second := time.Month(field(2, 1)), field(4, 0), field(5, 0), field(6, 0)
	midnight := time.Date(field(1, 0), month, field(3, 1), 0, 0, 0, 0, time.UTC)
	offset := field(9, 0)*60 + field(10, 0)
	if parts[8] == "-" {
		offset = -offset
	}
	millis := ((hour*60+minute-offset)*60+second)*1000 + field(7, 0)
	isValid := midnight.Month() == month && hour <= 24 && minute <= 59 && second <= 60
	return midnight.UnixMilli() + int64(millis), isValid
}
