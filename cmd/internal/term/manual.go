package term

import (
	"os"
	"path/filepath"
	"regexp"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Texts name a page of the manual by its path in the source, such as docs/errors.md. The packages
// install the pages, and the screens of an installed program name them there.

// findManual returns the directory of the pages that were installed with this program; "" if there
// are none.
func findManual(fs fsys.FS) string {
	program, err := os.Executable()
	if err != nil {
		return ""
	}
	dir := filepath.Join(program, "../../share/doc/tikv-repair")
	if _, err := fs.Stat(filepath.Join(dir, "runbooks")); err != nil {
		return ""
	}
	return dir
}

var pageInSource = regexp.MustCompile(`(^|[ (])docs(/(?:runbooks/)?[a-z-]+\.md)`)

// locatePages replaces the pages in a text by their installed files.
func (f Format) locatePages(text string) string {
	if f.Manual == "" {
		return text
	}
	return pageInSource.ReplaceAllStringFunc(text, func(page string) string {
		parts := pageInSource.FindStringSubmatch(page)
		return parts[1] + f.Manual + parts[2]
	})
}
