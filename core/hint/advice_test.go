package hint

import (
	"encoding/json"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestSay(t *testing.T) {
	undo := Say("`undo %D`", "/a b")
	for _, c := range []struct {
		got  Message
		want string
	}{
		{Say("100%% of %3d, %q", 7, "x"), `100% of   7, "x"`},
		{Say("or: %s; or not", undo), "or: tikv-repair undo '/a b'; or not"},
		{Say("`check %D`", []string{"-x", "a$b"}), "tikv-repair check ./-x 'a$b'"},
		{Say("`plan %F DIR…`", "-r"), "tikv-repair plan ./-r DIR…"},
		{Say("`--winner %d=%s`", 4, "a b"), "--winner '4=a b'"},
		{Say("%s and `undo %D`", "`id` %D", "`id`"), "`id` %D and tikv-repair undo '`id`'"},
		{undo.MapDirs(func(dir string) string { return "h:" + dir }), "tikv-repair undo 'h:/a b'"},
		{Say("`region DIR`, `undo DIR`").In("/d", "region"),
			"tikv-repair region /d, tikv-repair undo DIR"},
		{Say("`resume %s %s %D`", Args("--pd-url %s", "a b"), PDFlags(nil), "/d").With(Args("-n")),
			"tikv-repair resume -n --pd-url 'a b' /d"},
		{Say("`reset --pd PD-DIR DIR… %s`", "DIR…").
			InCluster([]string{"a", "b"}, []string{"p", "q"}),
			"tikv-repair reset --pd p --pd q a b 'DIR…'"},
		{Say("`undo DIR`; `check DIR`").Including(undo),
			"tikv-repair undo '/a b'; tikv-repair check DIR"},
		{Say("a: `--yes`; b: `--force=x`; c: `mend --force=x DIR`").For(
			func(flag string) bool { return flag == "yes" }),
			"a: --yes; c: tikv-repair mend --force=x DIR"},
	} {
		if c.got.String() != c.want {
			t.Errorf("%s, want %s", c.got, c.want)
		}
		var back Message
		b, err := json.Marshal(c.got)
		if err != nil || json.Unmarshal(b, &back) != nil || !reflect.DeepEqual(back, c.got) {
			t.Errorf("%s comes back as %#v: %v", b, back, err)
		}
	}
}

// Plans are hashed in JSON, and there a placeholder has no kind.
func TestStoredPlaceholder(t *testing.T) {
	const stored = `[{"command":[{"text":"undo"},{"text":"DIR"}]}]`
	var read Message
	if err := json.Unmarshal([]byte(stored), &read); err != nil {
		t.Fatal(err)
	}
	written, _ := json.Marshal(read)
	if string(written) != stored || read.In("/d").String() != "tikv-repair undo /d" {
		t.Errorf("%#v is written as %s", read, written)
	}
}

// A real shell reads each quoted word as it was, and no word has a character for the terminal.
func TestQuoteThroughShell(t *testing.T) {
	words := []string{"", "a b$(id)", "it's", "`id`", "*", "~", "a\nb", "end\n\n", "-\x1b[2J",
		"100%\t\\n", "\xff\u009b", "数据", "\u202e", "#", "a;b", `"`}
	for c := 1; c < 256; c++ {
		words = append(words, "a"+string([]byte{byte(c)})+"7")
	}
	script := `printf '%s\0'`
	for _, w := range words {
		quoted := Quote(w)
		if !strings.HasSuffix(w, "\n") && strings.ContainsFunc(quoted, IsControl) {
			t.Errorf("%q has a control character", quoted)
		}
		script += " " + quoted
	}
	out, err := exec.Command("sh", "-c", script).Output()
	got := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
	if err != nil || !slices.Equal(got, words) {
		t.Errorf("%v: %q", err, got)
	}
}

// The flags in undo files come from a host, which can give a value to a flag that takes none.
func TestValueIsNoFlag(t *testing.T) {
	got := FlagNames(FlagArgs(Flag{Name: "all", Value: "--rsh=program"}))
	if len(got) != 1 || got[0] != "all" {
		t.Errorf("the words have the flags %q", got)
	}
}
