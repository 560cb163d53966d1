// Command dist makes archives, packages, a container image, SBOMs and checksums of the
// binaries in dist. "make dist" runs it. One commit gives the same bytes each time.
package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

const (
	dist     = "../../dist"
	share    = "../../.cache/share" // documentation, laid out as below /usr/share
	homepage = "https://github.com/tikv-repair/tikv-repair"
	summary  = "Repair stopped TiKV stores"
	// The best level of gzip takes several times as long, for a few percent.
	gzipLevel = 4
)

var (
	version = os.Args[1]
	// commitTime is the time of the commit, and of everything in dist.
	commitTime = time.Unix(must(strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64)), 0).UTC()
)

func main() {
	check(os.RemoveAll(share))
	archs := []string{"amd64", "arm64"}
	writeHelp()
	writeManual()
	writeLicenses(binary(archs[0]))
	var all sync.WaitGroup
	all.Go(func() { writeImage(archs) })
	for _, arch := range archs {
		all.Go(func() { writeArchive(arch) })
		all.Go(func() { writePackage("deb", arch, "/usr/share/zsh/vendor-completions") })
		all.Go(func() { writePackage("rpm", arch, "/usr/share/zsh/site-functions") })
		all.Go(func() { writeSBOM(binary(arch)) })
	}
	all.Wait()
	var sums bytes.Buffer
	for _, f := range listFiles(dist) {
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(must(os.ReadFile(f))), filepath.Base(f))
	}
	check(os.WriteFile(dist+"/SHA256SUMS", sums.Bytes(), 0o644))
}

func binary(arch string) string { return dist + "/tikv-repair-linux-" + arch }

// installedFiles lists the files of an installation below prefix. Systems look for zsh's
// completions in different directories.
func installedFiles(arch, prefix, zsh string) files.Contents {
	list := files.Contents{file(binary(arch), prefix+"bin/tikv-repair", 0o755)}
	for _, f := range listFiles(share) {
		name := prefix + "share/" + filepath.ToSlash(must(filepath.Rel(share, f)))
		if filepath.Base(f) == "_tikv-repair" {
			name = zsh + "/_tikv-repair"
		}
		list = append(list, file(f, name, 0o644))
	}
	return list
}

func file(source, name string, mode fs.FileMode) *files.Content {
	return &files.Content{Source: source, Destination: name,
		FileInfo: &files.ContentFileInfo{Owner: "root", Group: "root", Mode: mode,
			MTime: commitTime}}
}

// writeArchive makes an archive to unpack in /usr/local.
func writeArchive(arch string) {
	write(binary(arch)+".tar.gz", func(w io.Writer) {
		gz := must(gzip.NewWriterLevel(w, gzipLevel))
		writeTar(gz, installedFiles(arch, "", "share/zsh/site-functions"))
		check(gz.Close())
	})
}

// writePackage makes a deb or an rpm. zsh is the directory of zsh's completions on such a system.
func writePackage(format, arch, zsh string) {
	compression := fmt.Sprint("gzip:", gzipLevel)
	info := nfpm.WithDefaults(&nfpm.Info{
		Name: "tikv-repair", Arch: arch, Platform: "linux", Version: version, MTime: commitTime,
		Section: "admin", Priority: "optional", License: "Apache-2.0", Homepage: homepage,
		Maintainer: "tikv-repair <" + homepage + ">", Description: summary,
		Overridables: nfpm.Overridables{
			Contents: installedFiles(arch, "/usr/", zsh),
			Deb:      nfpm.Deb{Compression: compression},
			RPM:      nfpm.RPM{BuildHost: "localhost", Compression: compression},
		},
	})
	write(binary(arch)+"."+format, func(w io.Writer) {
		check(must(nfpm.Get(format)).Package(info, w))
	})
}

func writeTar(w io.Writer, list files.Contents) {
	t := tar.NewWriter(w)
	for _, f := range list {
		h := &tar.Header{Name: f.Destination, Mode: int64(f.FileInfo.Mode), ModTime: commitTime}
		var data []byte
		if f.Type == files.TypeDir {
			h.Typeflag = tar.TypeDir
		} else {
			data = must(os.ReadFile(f.Source))
			h.Size = int64(len(data))
		}
		check(t.WriteHeader(h))
		must(t.Write(data))
	}
	check(t.Close())
}

// listFiles lists the files below a directory, sorted by name.
func listFiles(dir string) (list []string) {
	check(filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			list = append(list, name)
		}
		return err
	}))
	return list
}

// write makes a file, and the directories above it.
func write(name string, content func(io.Writer)) {
	check(os.MkdirAll(filepath.Dir(name), 0o755))
	f := must(os.Create(name))
	content(f)
	check(f.Close())
}

func check(err error) {
	if err != nil {
		log.Fatal("make dist: ", err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
