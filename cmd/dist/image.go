package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/goreleaser/nfpm/v2/files"
)

// writeImage makes an OCI archive with one image for each architecture.
func writeImage(archs []string) {
	index := mutate.IndexMediaType(empty.Index, types.OCIImageIndex)
	for _, arch := range archs {
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: buildImage(arch),
			Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: arch}}})
	}
	dir := filepath.Join(share, "../image")
	check(os.RemoveAll(dir))
	// Readers of archives want one entry: the index of all architectures.
	check(must(layout.Write(dir, empty.Index)).AppendIndex(index,
		layout.WithAnnotations(map[string]string{
			"org.opencontainers.image.ref.name": "tikv-repair:latest",
			"io.containerd.image.name":          "docker.io/library/tikv-repair:latest",
		})))
	var list files.Contents
	for _, f := range listFiles(dir) {
		list = append(list, file(f, filepath.ToSlash(must(filepath.Rel(dir, f))), 0o644))
	}
	write(dist+"/tikv-repair-image.tar", func(w io.Writer) { writeTar(w, list) })
}

// buildImage returns the image of one architecture. It has the binary, the licenses and an empty
// /tmp.
func buildImage(arch string) v1.Image {
	tmp := file("", "tmp/", 0o1777)
	tmp.Type = files.TypeDir
	var root bytes.Buffer
	writeTar(&root, files.Contents{
		file(binary(arch), "tikv-repair", 0o755),
		file(share+"/doc/tikv-repair/copyright", "LICENSE", 0o644),
		file(share+"/doc/tikv-repair/licenses-of-modules", "LICENSES-OF-MODULES", 0o644),
		tmp,
	})
	layer := must(tarball.LayerFromOpener(func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(root.Bytes())), nil
	}, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching))
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1),
		types.OCIConfigJSON)
	img := must(mutate.Append(base, mutate.Addendum{Layer: layer,
		History: v1.History{Created: v1.Time{Time: commitTime}, CreatedBy: "make dist"}}))
	config := must(img.ConfigFile()).DeepCopy()
	config.OS, config.Architecture, config.Created = "linux", arch, v1.Time{Time: commitTime}
	config.Config = v1.Config{
		Entrypoint: []string{"/tikv-repair"}, Env: []string{"PATH=/"},
		Labels: map[string]string{
			"org.opencontainers.image.version":  version,
			"org.opencontainers.image.source":   homepage,
			"org.opencontainers.image.licenses": "Apache-2.0",
		},
	}
	return must(mutate.ConfigFile(img, config))
}
