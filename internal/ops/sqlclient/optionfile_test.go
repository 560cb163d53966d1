package sqlclient

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/go-sql-driver/mysql"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/oracle/mariadb"
)

func TestOptionFile(t *testing.T) {
	got, err := readOptions(fsys.NewOS(), writeFile(t, "\ufeff[Client] # a\r\n"+
		" loose_ssl_ca = /a b # c\r\nquick\nskip-pager\nprompt=\\u>\n"+
		`password = "x\"#\\\s=" `+"\n[mysqld]\nsocket=/server\ndatadir=/d\n"))
	check(t, err)
	if len(got) != 2 || got["ssl-ca"].value != "/a b" || got["password"].value != `x"#\ =` {
		t.Errorf("%+v", got)
	}
}

func TestAddress(t *testing.T) {
	for _, c := range []struct {
		flags         Server
		options, want string
	}{
		{Server{}, "", "127.0.0.1:4000"},
		{Server{}, "port=0", "127.0.0.1:4000"},
		{Server{}, "host=::1\nport=1", "[::1]:1"},
		{Server{Host: "a", Port: 2}, "host=b\nport=1", "a:2"},
		{Server{}, "socket=/s\nport=1", "/s"},
		{Server{Host: "localhost"}, "socket=/s\nhost=b", "/s"},
		{Server{}, "socket=/s\nhost=b", "b:4000"},
		{Server{}, "socket=/s\nprotocol=Tcp", "127.0.0.1:4000"},
		{Server{Host: "127.0.0.1"}, "socket=/s\nprotocol=socket", "127.0.0.1:4000"},
		{Server{Port: 2}, "socket=/s\nprotocol=socket", "127.0.0.1:2"},
		{Server{Host: "localhost", Port: 4000}, "socket=/s", "localhost:4000"},
		{Server{Password: "p"}, "password", "127.0.0.1:4000"},
		{Server{}, "password\nskip-password", "127.0.0.1:4000"},
	} {
		c.flags.OptionFile = writeFile(t, "[client]\n"+c.options)
		client, err := New(fsys.NewOS(), c.flags)
		check(t, err)
		client.Close()
		if client.Address != c.want {
			t.Errorf("%+v: %s", c, client.Address)
		}
	}
	for _, path := range []string{"", filepath.Join(t.TempDir(), "none")} {
		client, err := New(fsys.NewOS(), Server{OptionFile: path})
		check(t, err)
		client.Close()
	}
}

func TestRefusals(t *testing.T) {
	for options, want := range map[string]string{
		"ssl-crl=hunter2":                   "line 2: the option ssl-crl is not",
		"\nloose_ssl_cipher=hunter2":        "line 3: the option loose_ssl_cipher is not",
		"init-command=hunter2":              "the option init-command",
		"enable-cleartext-plugin":           "the option enable-cleartext-plugin",
		"pass=hunter2":                      "the option pass ",
		"password=\nhunter2":                "line 3: this is not a known option",
		"password=\nhunter2==":              "line 3: this is not a known option",
		"password hunter2=a":                "line 2: this is not a known option",
		"-phunter2":                         "line 2: this is not a known option",
		"[hunter2":                          "line 2: a group",
		"!hunter2":                          "line 2: !include FILE",
		"!include /none/hunter2":            "line 2: the path after !include does not",
		"!includedir /none/hunter2":         "line 2: the path after !includedir does not",
		"!include ~/my.cnf":                 "nested too deeply",
		"!includedir ~/":                    "nested too deeply",
		"password=hunter2\npassword":        "set MYSQL_PWD",
		"port=hunter2":                      "port has an invalid",
		"port=65536":                        "port has an invalid",
		"host":                              "host has an invalid",
		"skip-user=hunter2":                 "skip-user has an invalid",
		"protocol=pipe":                     "protocol has an invalid",
		"protocol=socket":                   "protocol=SOCKET needs",
		"protocol=socket\nsocket=s\nhost=a": "protocol=SOCKET needs",
		"ssl-mode=hunter2":                  "ssl-mode has an invalid",
		"ssl=hunter2":                       "ssl has an invalid",
		"skip-ssl=0":                        "skip-ssl has an invalid",
		"ssl-mode=VERIFY_CA":                "needs the certificate of a CA",
		"ssl-mode=REQUIRED\nskip-ssl":       "line 3: skip-ssl disables TLS",
		"ssl-mode=DISABLED\nssl-ca=a":       "line 2: ssl-mode disables TLS",
		"ssl=0\nssl-verify-server-cert":     "line 2: ssl disables TLS",
		"tls-version=hunter2":               "tls-version must",
		"tls-version=TLSv1.1,TLSv1.3":       "tls-version must",
	} {
		_, err := New(fsys.NewOS(), Server{OptionFile: writeFile(t, "[client]\n"+options)})
		wantError(t, err, want)
		if !errors.Is(err, errs.ErrUsage) || strings.Contains(said(err), "hunter2") {
			t.Errorf("%q: %s", options, said(err))
		}
	}
	path := writeFile(t, "password=hunter2")
	_, err := New(fsys.NewOS(), Server{OptionFile: path})
	wantError(t, err, "line 1: a group")
	check(t, os.Chmod(path, 0o666))
	_, err = New(fsys.NewOS(), Server{OptionFile: path})
	wantError(t, err, "chmod o-w")
}

// The real client must find the same options, in the same order, in random files.
func TestClientReadsTheSame(t *testing.T) {
	if err := mariadb.Installed(); err != nil && os.Getenv("TIKV_REPAIR_ORACLE") != "1" {
		t.Skip(err)
	}
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	write := func(path string, directives ...string) {
		text := "[client]\n"
		for range 200 {
			switch r.IntN(12) {
			case 0:
				text += pick("[client]", "[MySQL] # a", "[mysqld]", "[mysqldump]", "[client ]",
					"[ client]", "[client-server]", "[mariadb-client]", "[client-mariadb]",
					"[mariadb]", "[clients]", "[]")
			case 1:
				text += pick(append(directives, "", "# user=a", " ; user=a", "quick # a=b")...)
			default: // the client would print stars for a password
				text += pick("user=", " user = ", "\tloose_user\t=")
				for range r.IntN(8) {
					text += pick(strings.Split("a b s n t r ä # ; = ` \" \" ' ' \\ \\ ", " ")...)
					text += pick("", "", "", " ")
				}
			}
			text += pick("\n", "\r\n")
		}
		check(t, os.WriteFile(path, []byte(text), 0o600))
	}
	for range 10 {
		home := t.TempDir()
		check(t, os.Mkdir(home+"/d", 0o700))
		for _, name := range []string{"more", "d/b.cnf", "d/a.cnf", "d/c.cnf.old"} {
			write(filepath.Join(home, name))
		}
		path := filepath.Join(home, ".my.cnf")
		write(path, "!include ~/more", "! include\t"+home+"/more ", "!includedir "+home+"/d")
		cmd := exec.Command("mariadb", "--defaults-file="+path, "--print-defaults")
		cmd.Env = []string{"HOME=" + home}
		out, err := cmd.Output()
		check(t, err)
		_, rest, _ := strings.Cut(string(out), "\n")
		check(t, parser{fs: fsys.NewOS(), home: home, use: func(o option) error {
			word := "--" + o.name + "=" + o.value + " "
			if o.bare {
				word = "--" + o.name + " "
			}
			if !strings.HasPrefix(rest, word) {
				return fmt.Errorf("%+v, but the client has %.40q", o, rest)
			}
			rest = rest[len(word):]
			return nil
		}}.read(path))
		if rest != "\n" {
			t.Fatalf("the client also has %.40q", rest)
		}
	}
}

// No file causes a panic, and each password survives its quotes.
func FuzzOptionFile(f *testing.F) {
	f.Add("[client]\nssl-mode=required\ntls-version=TLSv1.2\nport=1\nskip-ssl\n!includedir ~/")
	f.Add("a\"#\\ ;'`\n")
	quote := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)
	f.Fuzz(func(t *testing.T, text string) {
		fs := memoryFS{fsys.NewOS(), vfs.NewMem()}
		file := options{}
		p := parser{fs: fs, use: file.add}
		if err := p.parse("my.cnf", text); err == nil {
			_, _, _ = Server{}.address(file)
			_ = Server{}.configureTLS(fs, file, mysql.NewConfig())
		} else if !errors.As(err, new(*errs.Error)) {
			t.Fatal(err)
		}
		check(t, p.parse("my.cnf", "[client]\npassword = \""+quote.Replace(text)+"\" # a"))
		if got := file["password"].value; got != text {
			t.Fatalf("%q, want %q", got, text)
		}
	})
}

// memoryFS keeps the fuzzer away from the files of the machine.
type memoryFS struct {
	fsys.FS
	memory vfs.FS
}

func (m memoryFS) Stat(name string) (vfs.FileInfo, error) { return m.memory.Stat(name) }
func (m memoryFS) List(name string) ([]string, error)     { return m.memory.List(name) }
