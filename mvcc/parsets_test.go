package mvcc

import (
	"strings"
	"testing"
	"time"
)

func TestParseTS(t *testing.T) {
	at := func(ms int) TS {
		return TS(time.Date(2026, 11, 21, 5, 4, 0, ms*1e6, time.UTC).UnixMilli())<<18 | logicalMask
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
		"2026-02-03T04:05:06": "has no zone: add Z for UTC or an offset, for example " +
			"2026-02-03T04:05:06Z",
		"2026-02-03 04:05:06.789": "for example 2026-02-03T04:05:06.789Z or " +
			"2026-02-03T04:05:06.789+01:00",
		"2026-02-03":                    "has no zone",
		"2026-02-03 04:05":              "has no zone: add Z for UTC or an offset, for example 2026-02-03T04:05:00Z",
		"2026/11/21 05:04:00.209":       "has no zone",
		"Sat Nov 21 05:04:00 2026":      "has no zone",
		"1969-12-31T23:59:59Z":          "must lie between 1970 and 4199",
		"9999-01-01T00:00:00Z":          "must lie between 1970 and 4199",
		"2026-02-30T04:05:06Z":          "neither",
		"2026-02-03T24:05:06Z":          "neither",
		"21/11/2026 05:04:00 UTC":       "neither", // or the 11th month
		"2026-02-03T04:05:06Z tomorrow": "neither",
		"Do 24. Dez 14:49:57 UTC 2026":  "English words, such as", // date(1) with LANG=de_DE
		"2026-02-03T04:05:06 PST":       "the zone PST, which is not the same everywhere",
		"Sat Nov 21 13:04:00 CST 2026": "has the zone CST, which is not the same everywhere: replace " +
			"it by Z for UTC or an offset, for example 2026-11-21T13:04:00Z",
		"2026-02-03T04:05:06 CST-8": "the zone CST",
		"2026-02-03T04:05:06+99:00": "the offset +99:00",
		"1795237440":                "1795237440 is a Unix time in seconds, not a TSO",
		"1795237440000":             "it means 2026-11-21T05:04:00.000Z, which is the TSO " + at(0).String(),
		"1795237440209000":          "it means 2026-11-21T05:04:00.209Z, which is the TSO " + at(209).String(),
		"20261121":                  "is a date, not a TSO: write it with a zone, for example 2026-11-21T00:00:00Z",
		"20261121050400":            "for example 2026-11-21T05:04:00Z",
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

// A timestamp that was read comes back from both forms in which it is printed.
func FuzzParseTS(f *testing.F) {
	for _, seed := range []string{"18446744073709551615", "1", "2026-02-03T04:05:06+01:00",
		"[2026/11/21 04:50:13.123 +08:00]", "20261121-04:50:13.000 +0800", "20261121",
		"Sat Nov 21 04:50:13 PM UTC 2026", "2026年 11月 21日 星期六 04:50:13 JST"} {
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
		if again, err := ParseTS(ts.String()); err == nil && again != ts {
			t.Errorf("%q is %s, which is read as %s", text, ts, again)
		}
	})
}
