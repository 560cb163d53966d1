package readcmd

import "github.com/tikv-repair/tikv-repair/core/compat"

// Release is a flag with a release of TiKV. It holds the bare number; empty means none.
type Release string

func (r *Release) Set(text string) error {
	*r = ""
	if text == "" {
		return nil
	}
	v, err := compat.Parse(text)
	*r = Release(v.String())
	return err
}

func (r *Release) Type() string   { return "string" }
func (r *Release) String() string { return string(*r) }
