package gate

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

const mb = 1_000_000

func TestSheetAgainstItsRecords(t *testing.T) {
	file := filepath.Join(t.TempDir(), "records")
	recorded := NewSheet("shape")
	recorded.Usage("reset", Usage{Read: 100 * mb, Written: 10 * mb, Memory: 200 * mb})
	recorded.Value("replicas", Count, 1)
	recorded.Value("reads", Calls, 10_000)
	recorded.Goal("known miss", 2, AtMost(1))
	recorded.Goal("passes", 1, AtMost(1))
	if err := recorded.closeWith(io.Discard, file, true); err != nil {
		t.Fatal(err)
	}
	value := func(name string, u Unit, n int64) func(*Sheet) {
		return func(s *Sheet) { s.Value(name, u, n) }
	}
	for _, c := range []struct {
		fill  func(*Sheet)
		says  string
		fails bool
	}{
		{value("reset: bytes read", Bytes, 105*mb), "within their records: 1", false},
		{value("reset: bytes read", Bytes, 115*mb), "115000000 exceeds the record of 1000", true},
		{value("reset: bytes read", Bytes, 50*mb), "well below the record", false},
		{value("reset: bytes written", Bytes, 12*mb), "exceeds", true},
		{value("reset: memory", Memory, 240*mb), "within their records: 1", false},
		{value("reset: memory", Memory, 280*mb), "exceeds", true},
		{value("reads", Calls, 12_000), "exceeds", true},
		{value("replicas", Count, 2), "exceeds", true},
		{value("new", Count, 2), "NO RECORD for 1 values of shape", false},
		{func(s *Sheet) { s.TimeGoal("speed", 1, AtLeast(2)) }, "MISSED  shape: speed", false},
		{func(s *Sheet) { s.TimeGoal("speed", 2, AtLeast(2)) }, "met     shape: speed", false},
		{func(s *Sheet) { s.Goal("known miss", 2, AtMost(1)) }, "MISSED", false},
		{func(s *Sheet) { s.Goal("known miss", 2.2, AtMost(1)) }, "must be at most 1", true},
		{func(s *Sheet) { s.Goal("passes", 1, Below(1)) }, "must be below 1", true},
		{func(s *Sheet) { s.MemoryGoal("new", 513<<20, 512<<20) }, "513, must be at most", true},
	} {
		s, out := NewSheet("shape"), new(strings.Builder)
		c.fill(s)
		err := s.closeWith(out, file, false)
		if (err != nil) != c.fails || !strings.Contains(fmt.Sprint(out, err), c.says) {
			t.Errorf("want %q, and a failure: %t\n%s%v", c.says, c.fails, out, err)
		}
	}
}

// Recording keeps other shapes, and forgets a miss that has ended.
func TestRecordingReplacesOnlyItsValues(t *testing.T) {
	file := filepath.Join(t.TempDir(), "records")
	for _, run := range []struct {
		shape string
		n     int64
	}{{"a", 5}, {"b", 5}, {"a", 1}} {
		s := NewSheet(run.shape)
		s.Value("n", Count, run.n)
		s.Goal("n", float64(run.n), AtMost(2))
		if err := s.closeWith(io.Discard, file, true); err != nil {
			t.Fatal(err)
		}
	}
	const want = "a: n\t1\nb: n\t5\nb: n: goal missed, in thousandths\t5000\n"
	if got, err := os.ReadFile(file); string(got) != want {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestMeterSeesOnlyTheChild(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells the usage")
	}
	runtime.KeepAlive(bytes.Repeat([]byte{1}, 100*mb))
	meter, err := StartMeter()
	if err != nil {
		t.Fatal(err)
	}
	child := exec.Command("head", "-c", fmt.Sprint(5*mb), "/dev/zero")
	if err := child.Run(); err != nil {
		t.Fatal(err)
	}
	u, err := meter.Read(child)
	if err != nil || u.Read/mb != 5 || u.Written/mb != 5 || u.Memory > 50*mb {
		t.Errorf("%+v, %v", u, err)
	}
}
