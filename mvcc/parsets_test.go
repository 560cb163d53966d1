package mvcc_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	. "github.com/tikv-repair/tikv-repair/mvcc"
)

func TestParseTS(t *testing.T) {
	at := func(ms int) TS {
		return TS(time.Date(2026, 11, 21, 5, 4, 0, ms*1e6, time.UTC).UnixMilli())<<18 | LogicalMask
	}
	for in, want := range map[string]TS{
		"0":                                                       0,
		"1":                                                       1,
		" 470610466230763527\n":                                   470610466230763527,
		"\"470610466230763527\"":                                  470610466230763527,
		"18446744073709551615":                                    MaxTS,
		"1970-01-01T00:00:00Z":                                    0x3FFFF,
		"2026-11-21T05:04:00.209Z":                                at(209), // RFC 3339
		"2026-11-21T06:04:00.209+01:00":                           at(209),
		"2026-11-21 06:04:00.209+01:00":                           at(209),
		"2026-11-21T05:04:00.209999999Z":                          at(209),
		"2026-11-21t05:04:00z":                                    at(0),
		"2026-11-21T05:04Z":                                       at(0), // without seconds
		"2026-11-21 05:04 UTC":                                    at(0),
		"2026-11-21 13:04 UTC+8":                                  at(0),
		"[2026/11/21 05:04:00.209 +00:00]":                        at(209), // logs of TiKV
		"2026/11/21 13:04:00.209 +08:00":                          at(209),
		"20261121-05:04:00.268 +0000":                             at(268), // mysql.tidb
		"20261121-13:04:00 +0800 CST":                             at(0),
		"2026-11-21 13:04:00 +0800 CST":                           at(0), // Go
		"2026-11-21 05:04:00 +0000 UTC m=+0.01":                   at(0),
		"2026-11-21 08:04:00 +0300 +03":                           at(0),
		"2026-11-21T08:04:00+03:00":                               at(0), // date -Iseconds
		"2026-11-21T05:04:00,209000000+00:00":                     at(209),
		"Sat Nov 21 05:04:00 UTC 2026":                            at(0), // date
		"Sat Nov 21 06:04:00 CET 2026":                            at(0),
		"Sat Nov 21 08:04:00 +03 2026":                            at(0),
		"Sat Nov 21 05:04:00 AM UTC 2026":                         at(0),
		"Sat 21 Nov 2026 05:04:00 AM UTC":                         at(0),
		"Sat 21 Nov 02:04:00 PM JST 2026":                         at(0),
		"Sat, 21 Nov 2026 05:04:00 +0000":                         at(0), // date -R
		"Sat, 21 Nov 2026 00:34:00 -0430":                         at(0),
		"Sat, 21 Nov 2026 05:04:00 GMT":                           at(0),
		"2026年 11月 21日 星期六 05:04:00 UTC":                          at(0),
		"Sat Nov 21 2026 13:04:00 GMT+0800 (China Standard Time)": at(0),
		"'2026-11-21 05:04:00 UTC'":                               at(0),
		// date with the locales ja_JP, zh_CN, zh_TW and zh_SG of glibc
		"2026年 11月 21日 土曜日 14:04:00 JST":   at(0),
		"2026年 11月 22日 日曜日 14:04:00 JST":   at(24 * 3600e3),
		"2026年 11月 23日 月曜日 14:04:00 JST":   at(48 * 3600e3),
		"2026年 11月 22日 星期日 13:04:00 HKT":   at(24 * 3600e3),
		"西元2026年11月21日 (週六) 05時04分00秒 UTC": at(0),
		"2026年11月21日 13时04分00秒 +08":        at(0),
		// full-width characters, and labels
		"2026-11-21　13：04：00 ＋08：00":            at(0),
		"[BackupTS=470610466230763527]":         470610466230763527,
		"txnStartTS=470610466230763527,":        470610466230763527,
		"txnStartTS： 470610466230763527":        470610466230763527,
		`"commit_ts": "470610466230763527",`:    470610466230763527,
		`["safe point"=470610466230763527]`:     470610466230763527,
		"# Time: 2026-11-21T13:04:00.209+08:00": at(209),
	} {
		if got, err := ParseTS(in); err != nil || got != want {
			t.Errorf("%q: %s, %v, want %s", in, got, err, want)
		}
	}
	for in, want := range map[string]string{
		"":                     "empty timestamp",
		"[]":                   "empty timestamp",
		"18446744073709551616": "does not fit",
		"-5":                   "neither",
		"yesterday":            "neither",
		"2026-02-03T04:05:06": "has no zone: add Z for UTC or an offset, as in " +
			"2026-02-03T04:05:06+hh:mm",
		"2026-02-03 04:05:06.789": "as in 2026-02-03T04:05:06.789+hh:mm",
		"2026-02-03":              "no time of day: write 2026-02-03Thh:mm:ss+hh:mm",
		"2026-02-03 -08:00":       "neither",
		"2026年 11月 21日 星期六 13:04:00 CST": "the zone CST",
		"2026年11月21日 下午 01:04:00 UTC":    "neither",
		"cluster_id=7722850165164626578": "neither",
		"startTS=1, commitTS=2":          "neither",
		"BackupTS=47061046623076352":     "has 17 digits",
		"2026-02-03 04:05":               "as in 2026-02-03T04:05:00+hh:mm",
		"2026/11/21 05:04:00.209":        "has no zone",
		"Sat Nov 21 05:04:00 2026":       "has no zone",
		"1969-12-31T23:59:59Z":           "must lie between 1970 and 4199",
		"9999-01-01T00:00:00Z":           "must lie between 1970 and 4199",
		"2026-02-30T04:05:06Z":           "neither",
		"2026-02-03T24:05:06Z":           "neither",
		"21/11/2026 05:04:00 UTC":        "neither", // or the 11th month
		"2026-02-03T04:05:06Z tomorrow":  "neither",
		"Do 24. Dez 14:49:57 UTC 2026":   "English words, such as", // date(1) with LANG=de_DE
		"2026-02-03T04:05:06 PST":        "the zone PST, which is not the same everywhere",
		"Sat Nov 21 13:04:00 CST 2026": "has the zone CST, which is not the same everywhere: replace " +
			"it by its offset from UTC, as in 2026-11-21T13:04:00+hh:mm",
		"2026-02-03T04:05:06 CST-8": "the zone CST",
		"2026-02-03T04:05:06+99:00": "the offset +99:00",
		"1795237440":                "1795237440 is a Unix time in seconds, not a TSO",
		"1795237440000":             "it means 2026-11-21T05:04:00.000Z, which is the TSO " + at(0).String(),
		"1795237440209000":          "it means 2026-11-21T05:04:00.209Z, which is the TSO " + at(209).String(),
		"20261121":                  "a zone, as in 2026-11-21Thh:mm:ss+hh:mm",
		"20261121050400":            "as in 2026-11-21T05:04:00+hh:mm",
		"202611210504":              "is a date",
		"47120650452913357":         "has 17 digits",
		"471206504529":              "has 12 digits",
		"1795237440000000000":       "Unix time in nanoseconds",
		"[1795237440000000000]":     "Unix time in nanoseconds",
	} {
		if got, err := ParseTS(in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %s, %v, want %q", in, got, err, want)
		}
	}
}

// suggestedTime finds the times that an error offers instead of the typed text.
var suggestedTime = regexp.MustCompile(`(?:example|as in|write|or) (\d{4}-\d\d-\d\dT\S+)`)

// Each mix of a date, a time of day and a zone is read as that time, or is refused. A suggestion
// keeps all that was typed, and has placeholders for a missing time of day and an unclear zone.
func TestNoSuggestionChangesTheTime(t *testing.T) {
	const unclear = "+hh:mm"
	dates := []string{"2006-01-02", "2006/1/2", "20060102", "Mon, 2 Jan 2006", "2006年 1月 2日 日曜日"}
	clocks := map[string]time.Duration{"": 0, " 15:04": time.Minute, "T15:04:05": time.Second,
		" 3:04:05 PM": time.Second, " 15：04：05.000": time.Millisecond, " 15時04分05秒": time.Second}
	zones := map[string]string{"": unclear, " UTC": "Z", " JST": "+09:00", " -08:00": "-08:00",
		" +0800 CST": "+08:00", " CST": unclear, " ist": unclear, " CST-8": unclear,
		" +25:00": unclear, " (UTC+8)": unclear}
	for hour := range 24 {
		local := time.Date(2026, time.Month(1+hour/2), 1+hour, hour, 48, 31, 209e6, time.UTC)
		for _, date := range dates {
			for clock, precision := range clocks {
				for zone, offset := range zones {
					typed := local.Format(date+clock) + zone
					want := local.Truncate(precision).Format("2006-01-02T15:04:05.999") + offset
					if clock == "" {
						want = local.Format(time.DateOnly) + "Thh:mm:ss" + unclear
					}
					checkReading(t, typed, want)
				}
			}
		}
	}
}

// checkReading compares the result or the suggestions for a text with want, which is in the form of
// RFC 3339. If want has a placeholder, the text must be refused.
func checkReading(t *testing.T, typed, want string) {
	exact, incomplete := time.Parse(time.RFC3339, want)
	ts, err := ParseTS(typed)
	switch {
	case incomplete == nil && (err != nil || !ts.Time().Equal(exact)):
		t.Errorf("%q: %s, %v, want %s", typed, ts.RFC3339(), err, want)
	case incomplete != nil && err == nil:
		t.Errorf("%q is ambiguous, but is read as %s", typed, ts.RFC3339())
	case err != nil:
		for _, m := range suggestedTime.FindAllStringSubmatch(err.Error(), -1) {
			if m[1] != want {
				t.Errorf("%q: the suggestion %s is not %s", typed, m[1], want)
			}
		}
	}
}

// A timestamp that was read comes back from both forms in which it is printed, and with a label.
func FuzzParseTS(f *testing.F) {
	for _, seed := range []string{"18446744073709551615", "1", "2026-02-03T04:05:06+01:00",
		"[2026/11/21 04:50:13.123 +08:00]", "20261121-04:50:13.000 +0800", "20261121",
		"Sat Nov 21 04:50:13 PM UTC 2026", "2026年 11月 21日 星期六 04:50:13 JST",
		"西元2026年11月21日 (週六) 04時50分13秒 CST", "[BackupTS＝470610466230763527]"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		ts, err := ParseTS(text)
		if err != nil || ts == 0 { // 0 is not printed as a time
			return
		}
		if again, err := ParseTS(ts.RFC3339()); err != nil || again.Physical() != ts.Physical() {
			t.Errorf("%q is %s, which is read as %s, %v", text, ts.RFC3339(), again, err)
		}
		wide := strings.ReplaceAll("[commit_ts: "+ts.RFC3339()+"]", ":", "：")
		if again, err := ParseTS(wide); err != nil || again.Physical() != ts.Physical() {
			t.Errorf("%q is %s, which is read as %s, %v", text, wide, again, err)
		}
		if again, err := ParseTS(ts.String()); err == nil && again != ts {
			t.Errorf("%q is %s, which is read as %s", text, ts, again)
		}
	})
}
