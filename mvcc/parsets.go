package mvcc

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// endOfMillisecond makes FromTime return the last TSO of a millisecond.
const endOfMillisecond = true

// ParseTS reads a timestamp that an operator typed, or copied from where TiKV, PD, TiDB, date(1) or
// Go printed it: a decimal TSO, or a time with a zone. It may have its label from a log, as in
// BackupTS=470610466230763527. A time covers its entire millisecond.
//
// It refuses each text with more than one reading: a time without a zone, a zone such as CST, and a
// number that is a Unix time, a date or a TSO that has lost digits. The error names the cause.
// If it suggests another text, that has placeholders for the parts that are missing or unclear.
func ParseTS(s string) (TS, error) {
	const around = " \t\r\n\"'`[]"
	s = strings.Trim(strings.Map(toHalfWidth, s), around)
	if m := labelled.FindStringSubmatch(s); m != nil {
		s = strings.Trim(m[1], around+",;")
	}
	if s == "" {
		return 0, errors.New("empty timestamp: pass a TSO such as 470610466230763527, or a time " +
			"with a zone such as 2026-02-03T04:05:06+01:00")
	}
	if strings.Trim(s, "0123456789") == "" {
		return parseTSO(s)
	}
	t, err := parseTime(s)
	if err != nil {
		return 0, err
	}
	if ms := t.UnixMilli(); ms < 0 || ms > maxPhysical {
		return 0, fmt.Errorf("time %q cannot be a TSO: it must lie between 1970 and %d", s,
			time.UnixMilli(maxPhysical).UTC().Year())
	}
	return FromTime(t, endOfMillisecond), nil
}

// labelled finds the value in a field such as txnStartTS=1, "commit_ts": "1" or # Time: 1. The
// label must be that of a time, because the id of a cluster or a session can look like a TSO.
var labelled = regexp.MustCompile(`(?is)^[a-z_#. -]*(?:ts|tso|time|timestamp|point)"? *[:=](.+)$`)

// toHalfWidth returns the ASCII character for one that a Chinese or Japanese keyboard types.
func toHalfWidth(r rune) rune {
	switch {
	case '！' <= r && r <= '～':
		return r - '！' + '!'
	case r == '\u3000':
		return ' '
	}
	return r
}

// parseTSO reads a decimal TSO. It refuses a number that looks like a Unix time or a date of the
// years 2015 to 2099, or like a TSO that has lost digits.
func parseTSO(s string) (TS, error) {
	v, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("timestamp %s does not fit in 64 bits: a TSO has at most 20 digits", s)
	}
	// As TSOs, these numbers belong to the first months of 1970, or to 2141 and later.
	for _, unit := range []struct {
		name      string
		perSecond uint64
	}{{"seconds", 1}, {"milliseconds", 1e3}, {"microseconds", 1e6}, {"nanoseconds", 1e9}} {
		seconds, fraction := v/unit.perSecond, v%unit.perSecond
		nanoseconds := fraction * (1e9 / unit.perSecond)
		t := time.Unix(int64(seconds), int64(nanoseconds)).UTC()
		if 2015 <= t.Year() && t.Year() < 2100 {
			ts := FromTime(t, endOfMillisecond)
			return 0, fmt.Errorf("%s is a Unix time in %s, not a TSO: it means %s, which is the "+
				"TSO %s", s, unit.name, ts.RFC3339(), ts)
		}
	}
	for _, layout := range []string{"20060102", "2006010215", "200601021504", "20060102150405"} {
		if t, err := time.Parse(layout, s); err == nil && 2015 <= t.Year() && t.Year() < 2100 {
			return 0, fmt.Errorf("%s is a date, not a TSO: write it with a zone, as in %s", s,
				formatToComplete(t, strings.Contains(layout, "15")))
		}
	}
	// Smaller numbers are plainly no times, such as the safe point 1.
	if 1e10 <= v && v < 1e17 {
		return 0, fmt.Errorf("timestamp %s has %d digits and would mean %s: a TSO has 18, so copy "+
			"it again", s, len(s), TS(v).RFC3339())
	}
	return TS(v), nil
}

// formatToComplete writes a local time with placeholders for its offset and, if none was typed, for
// its time of day. An example in their place would be pasted, and would mean another time.
func formatToComplete(local time.Time, hasClock bool) string {
	if !hasClock {
		return local.Format(time.DateOnly) + "Thh:mm:ss+hh:mm"
	}
	return local.Format("2006-01-02T15:04:05.999999999") + "+hh:mm"
}

var (
	// cjkClock finds the Chinese or Japanese 20時48分31秒.
	cjkClock = regexp.MustCompile(`(\d)[时時] ?(\d\d)分 ?(\d\d)秒`)
	// timeOfDay finds the hour, which divides the date from the zone. Subexpressions: the time, and
	// AM or PM.
	timeOfDay = regexp.MustCompile(`(\d{1,2}:\d\d(?::\d\d(?:[.,]\d+)?)?)(?: ?([AaPp][Mm])\b)?`)
	// afterTime matches the text after the time. The zone comes first: an offset, an abbreviation,
	// or both in either order. The year of date(1), and the suffixes of Go and JavaScript, may
	// follow. Subexpressions: the abbreviation before, the offset, the abbreviation after, the
	// year.
	afterTime = regexp.MustCompile(`^ ?([A-Za-z]{1,5})? ?([+-]\d\d?(?::?\d\d)?)?` +
		`(?: ([A-Z]{2,5}|[+-]\d\d(?:\d\d)?))?(?: (\d{4}))?(?: m=[+-][\d.]+)?(?: \(.*\))?$`)
	weekday = regexp.MustCompile(`^(?i:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? |` +
		` ?\(?(?:(?:星期|週|周).|.曜日)\)?$`)
	// toDashes rewrites 2026/11/21, and the Chinese or Japanese 2026年 11月 21日, as 2026-11-21.
	// In Taiwan, date(1) begins with the name of the era.
	toDashes = strings.NewReplacer("年 ", "-", "年", "-", "月 ", "-", "月", "-", "日", "", "/", "-",
		"西元", "")
)

// zoneHours has the abbreviations that mean one offset all over the world. Others, such as CST, IST
// and EST, are used by several countries.
var zoneHours = map[string]int{"Z": 0, "UTC": 0, "GMT": 0, "WET": 0, "WEST": 1, "CET": 1, "CEST": 2,
	"EET": 2, "EEST": 3, "WIB": 7, "HKT": 8, "JST": 9, "KST": 9, "EDT": -4, "PDT": -7}

// parseTime reads a time with a zone. The year comes first, or the month is a name: no other date
// has only one reading.
func parseTime(s string) (time.Time, error) {
	unknown := fmt.Errorf("timestamp %q is neither a decimal TSO nor a time with a zone, in numbers "+
		"or English words, such as 2026-02-03T04:05:06+01:00; date -Iseconds prints the time in "+
		"this form", s)
	text := cjkClock.ReplaceAllString(strings.Join(strings.Fields(s), " "), "$1:$2:$3")
	clock, rest := "00:00", ""
	date := text
	if m := timeOfDay.FindStringSubmatch(text); m != nil {
		match, digits, amOrPM := m[0], m[1], m[2]
		start := timeOfDay.FindStringIndex(text)[0]
		date, clock, rest = text[:start], digits, text[start+len(match):]
		if amOrPM != "" {
			clock += " " + strings.ToUpper(amOrPM)
		}
	}
	zone := afterTime.FindStringSubmatch(rest)
	isOffset := strings.HasSuffix(date, " -") // 2026-11-21 -08:00 has no time of day
	if zone == nil || isOffset {
		return time.Time{}, unknown
	}
	nameBefore, offsetText, nameAfter, year := zone[1], zone[2], zone[3], zone[4]
	hasClock := date != text
	// Bring the date into a form that parseLocal knows.
	date = strings.TrimRight(date, " Tt-,")
	date = toDashes.Replace(weekday.ReplaceAllString(date, ""))
	if year != "" {
		date += " " + year
	}
	t, err := parseLocal(date, clock)
	if err != nil {
		return time.Time{}, unknown
	}
	offset, err := parseZone(nameBefore, offsetText, nameAfter)
	switch {
	case !hasClock:
		return time.Time{}, fmt.Errorf("time %q has no zone and no time of day: write %s", s,
			formatToComplete(t, hasClock))
	case err != nil:
		return time.Time{}, fmt.Errorf("time %q has %w, as in %s", s, err,
			formatToComplete(t, hasClock))
	}
	return t.Add(-offset), nil
}

// parseLocal reads a date and a time of the day as if they were of UTC.
func parseLocal(date, clock string) (t time.Time, err error) {
	hour := "15:04"
	if strings.HasSuffix(clock, "M") {
		hour = "3:04 PM"
	}
	if strings.Count(clock, ":") == 2 {
		hour = strings.Replace(hour, "04", "04:05", 1)
	}
	for _, day := range []string{"2006-1-2", "20060102", "Jan 2 2006", "2 Jan 2006"} {
		if t, err = time.Parse(day+" "+hour, date+" "+clock); err == nil {
			return t, nil
		}
	}
	return t, err
}

// parseZone returns the offset to UTC. before and after are the abbreviations around offset; each
// of the three may be empty. An offset may follow only a name of UTC, as in GMT+8.
// The text of an error continues the sentence "time X has".
func parseZone(before, offset, after string) (time.Duration, error) {
	name := strings.ToUpper(before + after)
	hours, known := zoneHours[name]
	isUTC := known && hours == 0
	fromOtherZone := before != "" && !isUTC
	switch {
	case offset == "" && name == "":
		return 0, errors.New("no zone: add Z for UTC or an offset")
	case offset == "" && known:
		return time.Duration(hours) * time.Hour, nil
	case offset == "" || fromOtherZone:
		// The name is unknown, or the offset counts from a zone other than UTC.
		return 0, fmt.Errorf("the zone %s, which is not the same everywhere: replace it by its "+
			"offset from UTC", name)
	}
	digits := strings.ReplaceAll(offset[1:], ":", "")
	if len(digits) <= 2 {
		digits += "00"
	}
	// n is the offset as hhmm. No zone is more than 14 hours from UTC.
	n, err := strconv.Atoi(digits)
	if err != nil || n%100 > 59 || n > 1400 {
		return 0, fmt.Errorf("the offset %s, which no zone has: write another one", offset)
	}
	d := time.Duration(n/100)*time.Hour + time.Duration(n%100)*time.Minute
	if offset[0] == '-' {
		d = -d
	}
	return d, nil
}
