package ops

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The topology names the directory data. In the files, @ is the root of the test.
func TestStartFiles(t *testing.T) {
	const script, config = "deploy/scripts/run_tikv.sh", "deploy/conf/tikv.toml"
	const log, header = "raft-engine/0000000000000001.raftlog", "RAFT-LOG-FILE-HEADER"
	type files = map[string]string
	for name, c := range map[string]struct {
		files files
		want  string
	}{
		"same":          {files{script: `--data-dir "@/data" \`}, ""},
		"slash":         {files{script: `--data-dir='@/data/'`}, ""},
		"link":          {files{script: `--data-dir="@/link"`}, ""},
		"relative":      {files{script: `--data-dir ../data`}, ""},
		"no script":     {nil, ""},
		"comment":       {files{script: "# --data-dir @/old\n--data-dir @/data # --data-dir x"}, ""},
		"copy":          {files{script: `--data-dir "@/old"`}, "@/old"},
		"next line":     {files{script: "--data-dir \\\n  @/old"}, "@/old"},
		"moved":         {files{script: `--data-dir "@/gone"`}, "@/gone"},
		"relative copy": {files{script: `--data-dir ../old`}, "@/old"},
		"variable":      {files{script: `--data-dir "${DATA}"`}, "unclear"},
		"constant":      {files{script: "D=@\n--data-dir \"${D}/old\""}, "@/old"},
		"own constant":  {files{script: "export D=\"@/data\"\n--data-dir $D"}, ""},
		"reassigned":    {files{script: "D=@/data\n[ -d x ] && D=@/old\n--data-dir $D"}, "unclear"},
		"conditional":   {files{script: "if x; then\n  D=@/data\nfi\n--data-dir $D"}, "unclear"},
		"two":           {files{script: "--data-dir @/old\n--data-dir @/data"}, "unclear"},
		"no flag":       {files{script: `exec bin/tikv-server`}, "unclear"},
		"old unit": {files{"unit": "[Service]\nExecStart=/bin/bash -c '@/was/scripts/run_tikv.sh'\n",
			"was/scripts/run_tikv.sh": `--data-dir "@/old"`}, "@/old"},
		"old raft log": {files{script: "--data-dir @/data",
			config: "[raft-engine]\ndir = '@/old/raft-engine'"}, "@/old/raft-engine"},
		"own raft log": {files{script: "--data-dir @/data",
			config: "[raft-engine]\ndir = '@/link/raft-engine'"}, ""},
		"unused setting": {files{script: "--data-dir @/data",
			config: "[raftstore]\nraftdb-path = '@/old'"}, ""},
	} {
		root := t.TempDir()
		write := func(file, text string) error {
			file = filepath.Join(root, file)
			return errors.Join(os.MkdirAll(filepath.Dir(file), 0o700),
				os.WriteFile(file, []byte(strings.ReplaceAll(text, "@", root)), 0o600))
		}
		err := errors.Join(write("data/db/CURRENT", ""), write("data/"+log, header),
			write("old/"+log, header), os.Symlink("data", root+"/link"))
		for file, text := range c.files {
			err = errors.Join(err, write(file, text))
		}
		d := Dir{FS: fsys.NewOS(), Path: root + "/data"}
		d.ReadOptions = func() (fsys.FS, scan.Options) { return d.FS, scan.Options{} }
		f, readErr := d.readStartFiles(t.Context(),
			installedAt{Role: deploy.TiKV, UnitPath: root + "/unit", Deploy: root + "/deploy"})
		if err := errors.Join(err, readErr); err != nil {
			t.Fatal(err)
		}
		var got string
		if f.Other != nil {
			got = strings.Replace(f.Other.StartsOn, root, "@", 1)
		} else if f.Unclear != "" {
			got = "unclear"
		}
		if got != c.want || f.LacksScript != (c.files[script] == "") {
			t.Errorf("%s: %q, %+v", name, got, f)
		}
	}
}
