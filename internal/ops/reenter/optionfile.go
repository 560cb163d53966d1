package reenter

import (
	"errors"
	"os"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// readOptionFile returns the options of the group [client] of a file such as ~/.my.cnf.
func readOptionFile(fs fsys.FS, path string) (map[string]string, error) {
	if path == "" {
		return nil, nil
	}
	content, err := fsys.ReadText(fs, path, 1<<20)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	return parseOptions(string(content)), err
}

var optionEscapes = strings.NewReplacer(`\b`, "\b", `\t`, "\t", `\n`, "\n", `\r`, "\r", `\s`, " ",
	`\\`, `\`, `\"`, `"`, `\'`, `'`)

// parseOptions reads the syntax of the mysql client, without !include. It skips the lines that it
// does not understand, so that no error can show a password.
func parseOptions(content string) map[string]string {
	options, group := map[string]string{}, ""
	for text := range strings.Lines(content) {
		text = strings.TrimSpace(withoutComment(text))
		if strings.HasPrefix(text, "[") {
			group = strings.ToLower(strings.Trim(text, "[] \t"))
		}
		name, v, ok := strings.Cut(text, "=")
		if !ok || group != "client" {
			continue
		}
		v = strings.TrimSpace(v)
		if n := len(v); n >= 2 && v[0] == v[n-1] && (v[0] == '"' || v[0] == '\'') {
			v = v[1 : n-1]
		}
		options[strings.ReplaceAll(strings.TrimSpace(name), "_", "-")] = optionEscapes.Replace(v)
	}
	return options
}

// withoutComment cuts a line at the first # outside of quotes.
func withoutComment(text string) string {
	var quote byte
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case quote != 0 && c == '\\':
			i++
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case quote == 0 && c == '#':
			return text[:i]
		}
	}
	return text
}
