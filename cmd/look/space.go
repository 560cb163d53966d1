package look

import (
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/repair/clean"
	"github.com/tikv-repair/tikv-repair/scan/space"
)

// space shows what can be deleted. With a directory of PD, it knows the GC safe point.
func (a *App) space(dirs []string) error {
	stores, pdDirs, err := a.storesAndPD(dirs, "--space")
	if err != nil {
		return err
	}
	o := space.Options{Open: a.ScanOptions(), Estimate: true}
	known, err := a.ReadPD(pdDirs)
	if err != nil {
		return err
	}
	if known != nil && known.SafePointKnown {
		o.SafePoint = known.SafePoint.TS
	}
	all := []*space.Report{}
	for _, dir := range stores {
		r, err := clean.FindSpace(a.FS, dir, o)
		if err != nil {
			return err
		}
		all = append(all, r)
	}
	if a.JSON {
		return a.PrintJSON(all)
	}
	for _, r := range all {
		text := SpaceText(r)
		if r.Bytes > 0 {
			text += "To delete these files: tikv-repair clean --space " + r.Dir + "\n"
		}
		text += backupsText(r) + compactionText(r.Compaction, len(pdDirs) > 0)
		if err := a.Print(text); err != nil {
			return err
		}
	}
	return nil
}

// SpaceText lists the files that can be deleted.
func SpaceText(r *space.Report) string {
	var b strings.Builder
	for _, d := range r.Disks {
		fmt.Fprintf(&b, "file system of %s: %s free; %s can be deleted without harm\n", d.Dir,
			console.Bytes(d.Free), console.Bytes(uint64(d.Bytes)))
	}
	var t console.Table
	for _, g := range r.Groups {
		t.Add("  "+console.Bytes(uint64(g.Bytes)), g.What(), g.Where())
	}
	if len(r.Groups) > 0 {
		b.WriteString(t.String())
	}
	for _, p := range r.Kept {
		fmt.Fprintf(&b, "kept: %s, %s\n  %s\n  next: %s\n", p.Name, p.Where, p.What, p.Next)
	}
	if r.Skipped != "" {
		fmt.Fprintf(&b, "Only files without data are listed: %s\n", r.Skipped)
	}
	return b.String()
}

func backupsText(r *space.Report) string {
	var b strings.Builder
	for _, k := range r.Backups {
		user := "nothing"
		if k.State == "done" {
			user = "undo"
		}
		fmt.Fprintf(&b, "%s: a backup that %s needs. To delete it: %s\n",
			console.Bytes(uint64(k.Bytes)), user, k.Next)
	}
	return b.String()
}

func compactionText(c *space.Compaction, withPD bool) string {
	if c == nil {
		return ""
	}
	s := ""
	if c.Deleted+c.Old > 0 {
		s = fmt.Sprintf("Estimate: when TiKV runs again, compactions free about %s.\n",
			console.Bytes(uint64(c.Deleted+c.Old)))
	}
	if !withPD {
		s += "To estimate the space of old versions, give the directory of PD, too.\n"
	}
	return s
}
