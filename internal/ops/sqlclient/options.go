package sqlclient

import (
	"regexp"
	"slices"
	"strings"
)

// options has the last line of each option that we obey, by its name without prefixes.
type options map[string]option

// The values of the switches ssl and ssl-verify-server-cert in options.
const on, off = "1", "0"

var switchValues = map[string]string{"1": on, "ON": on, "TRUE": on, "0": off, "OFF": off,
	"FALSE": off}

// harmless are the options of the mysql and mariadb clients that cannot change where, as whom or
// how safely we connect.
var harmless = strings.Fields(`abort-source-on-error auto-rehash auto-vertical-output batch
	binary-as-hex binary-mode character-sets-dir column-names column-type-info commands comments
	compress compression-algorithms connect-expired-password connect-timeout database debug
	debug-check debug-info default-auth default-character-set delimiter execute force
	get-server-public-key histignore html i-am-a-dummy ignore-spaces line-numbers
	load-data-local-dir local-infile max-allowed-packet max-join-size named-commands
	net-buffer-length no-auto-rehash no-beep one-database pager plugin-dir print-query-on-error
	progress-reports prompt quick quick-max-column-width raw reconnect safe-updates sandbox
	secure-auth select-limit show-warnings sigint-ignore silent syslog system-command table tee
	unbuffered verbose vertical wait xml zstd-compression-level`)

var (
	prefixedName = regexp.MustCompile(`(?s)^(?:loose-)?(skip-|disable-|enable-)?(.*)$`)
	// An error may show the name of such a line. Any other line could be a misplaced password.
	surelyOption = regexp.MustCompile(
		`^([\w-]+=[^=]|(loose[-_])?((ssl|tls|skip|enable|disable)[-_][\w-]+|pipe)=$)`)
)

// add records an option that we obey, skips a harmless one, and refuses all others. The prefix
// loose- does not excuse an unknown option, because the client may know it.
func (file options) add(o option) error {
	match := prefixedName.FindStringSubmatch(strings.ReplaceAll(o.name, "_", "-"))
	prefix, name, upper := match[1], match[2], strings.ToUpper(o.value)
	valid := prefix == "" && !o.bare
	switch name {
	case "user", "host", "port", "socket", "ssl-ca", "ssl-cert", "ssl-key", "tls-version":
	case "password":
		valid = prefix == "" || prefix == "skip-" && o.bare
		o.bare = o.bare && prefix == ""
	case "protocol":
		valid = valid && (upper == "TCP" || upper == "SOCKET")
	case "ssl-mode":
		valid = valid && sslModes[upper] != unset
	case "ssl", "ssl-verify-server-cert":
		switch {
		case !o.bare:
			o.value = switchValues[upper]
			valid = valid && o.value != ""
		case prefix == "" || prefix == "enable-":
			o.value, valid = on, true
		default:
			o.value, valid = off, true
		}
	default:
		if slices.Contains(harmless, name) {
			return nil
		}
		if !surelyOption.MatchString(o.name + "=" + o.value) {
			return o.refuse("this is not a known option", correctLine)
		}
		return o.refuse("the option "+o.name+" is not supported",
			"delete the line, or make it a comment with #")
	}
	if !valid {
		return o.refuse(o.name+" has an invalid value", correctLine)
	}
	file[name] = o
	return nil
}
