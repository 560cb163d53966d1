package main

import (
	"debug/buildinfo"
	"encoding/base64"
	"encoding/hex"
	"io"
	"strings"

	"github.com/CycloneDX/cyclonedx-go"
)

// writeSBOM lists the modules that Go noted in a binary.
func writeSBOM(binary string) {
	info := must(buildinfo.ReadFile(binary))
	tool := component(cyclonedx.ComponentTypeApplication, info.Main.Path, version)
	std := component(cyclonedx.ComponentTypeLibrary, "std", info.GoVersion)
	parts, refs := []cyclonedx.Component{std}, []string{std.BOMRef}
	for _, m := range info.Deps {
		c := component(cyclonedx.ComponentTypeLibrary, m.Path, m.Version)
		sum := must(base64.StdEncoding.DecodeString(strings.TrimPrefix(m.Sum, "h1:")))
		c.Hashes = &[]cyclonedx.Hash{{Algorithm: cyclonedx.HashAlgoSHA256,
			Value: hex.EncodeToString(sum)}}
		parts, refs = append(parts, c), append(refs, c.BOMRef)
	}
	bom := cyclonedx.NewBOM()
	bom.Metadata = &cyclonedx.Metadata{Timestamp: commitTime.Format("2006-01-02T15:04:05Z"),
		Component: &tool}
	bom.Components = &parts
	bom.Dependencies = &[]cyclonedx.Dependency{{Ref: tool.BOMRef, Dependencies: &refs}}
	write(binary+".cdx.json", func(w io.Writer) {
		check(cyclonedx.NewBOMEncoder(w, cyclonedx.BOMFileFormatJSON).SetPretty(true).Encode(bom))
	})
}

func component(kind cyclonedx.ComponentType, path, version string) cyclonedx.Component {
	url := "pkg:golang/" + path + "@" + strings.ReplaceAll(version, "+", "%2B")
	return cyclonedx.Component{BOMRef: url, Type: kind, Name: path, Version: version,
		PackageURL: url}
}
