package reenter

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// lineWith returns a line with more fields.
func lineWith(fields string) string {
	return `{"commit_ts":"2","transaction":"1","change":"put","key_decoded":{"kind":"row"},` +
		fields + "}\n"
}

// scanFile returns the rows of a file. It reads each one twice, as Enter does.
func scanFile(fs fsys.FS, path string) (rows []string, _ error) {
	f, err := openFile(Options{FS: fs, File: path, Force: []string{noEnd}})
	if err != nil {
		return nil, err
	}
	defer f.Close()
	_, err = f.scan(io.Discard, func(first *line, at extent) error {
		return f.eachLine(at, func(l *line) error {
			if l.row.Raw != first.row.Raw {
				panic("the second read differs")
			}
			rows = append(rows, l.row.Raw)
			return nil
		})
	})
	return rows, err
}

func TestHugeLinesAreRefusedWithLittleMemory(t *testing.T) {
	const many, tooDeep = 1 << 20, "line 1 has too many fields, or is nested too deeply"
	for name, c := range map[string]struct {
		content, want string
		zeros         int64
	}{
		"zeros":           {"", "line 1 is damaged", 256 << 20},
		"an end of zeros": {lineWith(`"row":{}`), "line 2 is damaged", 256 << 20},
		"brackets":        {strings.Repeat("[", many), tooDeep, 0},
		"a nested row": {lineWith(`"row":` + strings.Repeat(`{"c":`, many/4) + "1" +
			strings.Repeat("}", many/4)), tooDeep, 0},
		"doubts": {lineWith(`"end":{"lines":1,"doubts":[` + strings.Repeat(`"x",`, many) + `"x"]}`),
			tooDeep, 0},
	} {
		t.Run(name, func(t *testing.T) {
			path := writeFile(t, "f", c.content)
			check(t, os.Truncate(path, int64(len(c.content))+c.zeros))
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, err := scanFile(fsys.NewOS(), path)
			runtime.ReadMemStats(&after)
			if used := after.TotalAlloc - before.TotalAlloc; used > 16<<20 {
				t.Errorf("it takes %d MiB", used>>20)
			}
			wantError(t, err, c.want)
		})
	}
}

// The largest rows of TiDB pass: the most columns, and a long text that looks like JSON.
func TestLargeRowsAreRead(t *testing.T) {
	var columns []string
	for i := range 4096 {
		columns = append(columns, fmt.Sprintf(`"c%d":{"hex":"00"}`, i))
	}
	wide := "{" + strings.Join(columns, ",") + "}"
	long := `{"a":"\\","b":"` + strings.Repeat(`[{\",`, 1<<18) + `"}`
	content := lineWith(`"row":`+long) + lineWith(`"row":`+wide+`,"before":`+wide) +
		strings.TrimSpace(lineWith(`"row":`+long))
	rows, err := scanFile(fsys.NewOS(), writeFile(t, "f", content))
	if err != nil || len(rows) != 3 || rows[0] != long || rows[1] != wide || rows[2] != long {
		t.Error(len(rows), err)
	}
}

// No file panics, and an accepted one has a row for each line. repeats makes a part of it long.
func FuzzFile(f *testing.F) {
	f.Add(lineWith(`"row":{"a":"\""}`), lineWith(`"end":{"lines":3,"doubts":["x"]}`), "", uint16(2))
	f.Add(`[{"a":`, "\x00", `{"row":`, uint16(50000))
	f.Fuzz(func(t *testing.T, repeated, tail, head string, repeats uint16) {
		count := min(int(repeats), 1<<19/(len(repeated)+1))
		content := head + strings.Repeat(repeated, count) + tail
		fs := memfs.New(vfs.NewMem())
		check(t, fsys.WriteFileSync(fs, "/f", []byte(content), ""))
		rows, err := scanFile(fs, "/f")
		lines := 0
		for text := range strings.Lines(content) {
			if _, isBlank := trimLine(text); !isBlank {
				lines++
			}
		}
		if err == nil && len(rows) != lines {
			t.Errorf("%d rows in %d lines", len(rows), lines)
		}
	})
}
