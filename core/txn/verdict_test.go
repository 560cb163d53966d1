package txn

import "testing"

// A store that decides its locks itself notices a commit that lacks a key.
func TestDecisionShowsMissingKey(t *testing.T) {
	const asyncPrimary = "lock p P primary=p start=10 m=11 async=a,b\n"
	for text, want := range map[string]bool{
		asyncPrimary + "record a 12 P start=10":                                    true,
		asyncPrimary + "record b 12 P start=10":                                    true,
		asyncPrimary + "record a 12 P start=10\nrecord b 10 R start=10":            true,
		asyncPrimary + "record a 12 P start=10\nrecord b 12 P start=10":            false,
		asyncPrimary + "record a 12 P start=10\nlock b P primary=p start=10 async": false,
		asyncPrimary + "record a 12 P start=10\nelsewhere b":                       false,
		"lock a P primary=p start=10\nrecord b 12 P start=10":                      true,
		"lock a P primary=p start=10\nrecord b 12 P start=10\nelsewhere p":         false,
		"lock a P primary=p start=10\nrecord p 12 P start=10":                      false,
		"lock p P primary=p start=10\nrecord a 12 P start=10":                      false,
	} {
		w, err := parseWorld(text)
		if err != nil {
			t.Fatal(err)
		}
		if d, err := NewDecider(20, w).Decide(w.locks[0]); err != nil || d.Act != Commit ||
			d.LacksKey != want {
			t.Errorf("%s: %+v, %v", text, d, err)
		}
	}
}
