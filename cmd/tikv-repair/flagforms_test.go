package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// valueForms are the ways to write one value, and a wrong one with the error of the parser.
type valueForms struct {
	same       []string
	bad, cause string
}

// flagForms returns the forms of a flag's value, by the placeholder in its help.
func flagForms(command string, f *pflag.Flag) (forms valueForms, ok bool) {
	const encoded = "7480000000000000FF465F728000000000FF0000640000000000FA"
	const escaped = `t\200\000\000\000\000\000\000\377F_r\200\000\000\000\000\377\000\000d` +
		`\000\000\000\000\000\372`
	times := func(tso, clock string) valueForms {
		return valueForms{[]string{tso, "[2026/11/21 " + clock + ".000 +00:00]",
			"20261121-" + clock + ".000 +0000", `"` + tso + `"`}, tso[:17], "has 17 digits"}
	}
	switch name, _ := pflag.UnquoteUsage(f); {
	case f.Name == "db-key":
		return valueForms{[]string{"7A" + encoded, "z" + escaped, "[key=7A" + encoded + "]"}, "748",
			"digits is odd"}, true
	case name == "key":
		return valueForms{[]string{"7480000000000000465F728000000000000064", "t_70_r_100", encoded,
			`"start_key": "` + encoded + `",`, "z" + escaped, "table 70 row 100"}, "748",
			"digits is odd"}, true
	case name == "T1":
		return times("470609716838662143", "04:00:00"), true
	case name == "T" || name == "T2" || name == "TSO":
		return times("470609874125062143", "04:10:00"), true
	case name == "release":
		return valueForms{[]string{"8.5.7", "8.0.11-TiDB-v8.5.7"}, "8.5", "all three numbers"}, true
	case name == "table" && command == "mvcc":
		return valueForms{[]string{"shop.orders", "`Shop`.`orders`"}, "shop.x",
			"no definition of table shop.x"}, true
	case name == "table":
		return valueForms{[]string{"shop.orders,shop.items", "`Shop`.`orders`, shop.`items`",
			`["shop.orders","shop.items"]`}, "shop.orders,shop.x", "no table matches shop.x"}, true
	case f.Name == "force" && command == "reenter":
		return valueForms{[]string{"no-end,not-rewound", "no-end, not-rewound"}, "no-end, x",
			"--force=x:"}, true
	case f.Name == "force":
		return valueForms{[]string{"raft-tail,multi-store", "raft-tail, multi-store"},
			"raft-tail, x", "--force=x:"}, true
	case f.Value.Type() == "ids" && command != "set-peers" || name == "ids":
		return valueForms{[]string{"4,12", "4, 12", "[4 12]"}, "4 12", "12 is no directory"}, true
	}
	return forms, false
}

// needs has the flags without which a command does not read the others.
var needs = map[string][]string{
	"scan":      {"--cf=write", "--limit=2"},
	"dump":      {"--at=470609874125062143"},
	"history":   {"--since=470609716838662143", "--until=470609874125062143"},
	"diff":      {"--from=470609716838662143", "--to=470609874125062143"},
	"reset":     {"--to-ts=470609874125062143", "--quick"},
	"recover":   {"--quick"},
	"reenter":   {"--revert", "--host=sink", "--port=3306"},
	"collect":   {"-o=/report", "--quick"},
	"plan":      {"/report"},
	"tombstone": {"--regions=4"}, "cut-tail": {"--regions=4"},
	"set-peers": {"--regions=4", "--peer=5@1"},
}

func runAny(mem *vfs.MemFS, args ...string) (status int, stdout, stderr string) {
	var out, errs bytes.Buffer
	status = newApp(memEnv(mem, &out, &errs)).Run(context.Background(), args)
	return status, out.String(), errs.String()
}

// All flags with a key, a time, a release, a table or a list read the same forms.
func TestAllFlagsReadAllForms(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	mem, n := shop.Mem(t), 0
	runAny(mem, "collect", "--quick", "-o", "/report", "/data")
	for _, cmd := range newApp(memEnv(mem, nil, nil)).Root.Commands() {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			forms, ok := flagForms(cmd.Name(), f)
			if !ok {
				return
			}
			args := append([]string{cmd.Name()}, needs[cmd.Name()]...)
			switch {
			case f.Name == "transaction":
				args = args[:1]
			case cmd.Name() == "dump" && f.Name == "table":
				args = append(args, "--format=sql", "-o=/dump")
			case cmd.Name() == "mvcc" && f.Name == "table":
				args = append(args, "--handle=1")
			case cmd.Flag("dry-run") != nil:
				args = append(args, "-n")
			}
			args = slices.DeleteFunc(args, func(a string) bool {
				return strings.HasPrefix(a, "--"+f.Name+"=")
			})
			on := mem
			switch cmd.Name() {
			case "plan":
			case "compare":
				on, args = fixtures.Mem(t, "multi3-lost2"), append(args, "/store0", "/store1")
			case "history": // its text repeats the flags
				args = append(args, "--json", "/data")
			default:
				args = append(args, "/data")
			}
			run := func(value string) (int, string, string) {
				words := []string{value}
				// The shell splits a list, and a time without quotes.
				if strings.ContainsAny(forms.bad, " ,") || strings.Contains(value, ":00.000 ") {
					words = strings.Fields(value)
				}
				return runAny(on, slices.Concat(args, []string{"--" + f.Name}, words)...)
			}
			name := fmt.Sprintf("%s --%s", cmd.Name(), f.Name)
			if cmd.Name() == "apply" && f.Name == "force" {
				return // it reads its plan first, and shares the flag with the other commands
			}
			status, _, errs := run(forms.bad)
			if status != 16 || !strings.Contains(errs, forms.cause) {
				t.Errorf("%s %s: status %d, %s", name, forms.bad, status, errs)
			}
			n++
			wantStatus, want, _ := run(forms.same[0])
			for _, form := range forms.same[1:] {
				if status, got, errs := run(form); status != wantStatus || got != want {
					t.Errorf("%s %s: status %d, want %d\n%s%s\nwant %s", name, form, status,
						wantStatus, errs, got, want)
				}
			}
		})
	}
	if n < 55 {
		t.Errorf("only %d flags", n)
	}
}

func TestDiffJSON(t *testing.T) {
	t.Parallel()
	mem := shop.Mem(t)
	for _, more := range [][]string{nil, {"--key-from=74"}} {
		args := slices.Concat([]string{"diff", "/data"}, needs["diff"], more)
		_, lines, _ := runAny(mem, args...)
		status, out, errs := runAny(mem, append(args, "--json")...)
		var doc struct {
			From    string `json:"from_ts"`
			Changes []struct {
				Change, Table string
				Before, After any
			}
		}
		if err := json.Unmarshal([]byte(out), &doc); err != nil || status != 0 {
			t.Fatalf("status %d, %v\n%s%s", status, err, out, errs)
		}
		want := slices.Collect(strings.Lines(lines))
		if len(doc.Changes) != len(want) || len(want) == 0 || doc.From != "470609716838662143" {
			t.Fatalf("%s\nwant %s", out, lines)
		}
		for i, c := range doc.Changes {
			sign := map[string]string{"added": "+ ", "changed": "~ ", "deleted": "- "}[c.Change]
			if sign == "" || !strings.HasPrefix(want[i], sign+c.Table) ||
				(c.Before == nil) != (c.Change == "added") ||
				(c.After == nil) != (c.Change == "deleted") {
				t.Errorf("%+v, want %s", c, want[i])
			}
			if row, ok := c.After.(map[string]any); ok && c.Change == "added" {
				for column, v := range row {
					if s, ok := v.(string); ok && !strings.ContainsAny(s, "'\\\"\n") &&
						!strings.Contains(strings.ReplaceAll(want[i], "'", ""), column+"="+s) {
						t.Errorf("%s is %q, want %s", column, s, want[i])
					}
				}
			}
		}
	}
}
