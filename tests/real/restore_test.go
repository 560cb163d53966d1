package real

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	brpb "github.com/pingcap/kvproto/pkg/brpb"

	"github.com/tikv-repair/tikv-repair/tests/bank"
)

// In these scenarios, snapshots become a copy beside their original, which keeps serving. There is
// no firewall. The operator pastes each printed line.

func TestSQLRestoreBesideOriginal(t *testing.T) {
	needPacketCounter(t)
	original := newEmptyTiDB(t, layout{zones: "a b c", logBackup: true})
	site := underTiup(original.cluster)
	site.growPD()
	original.createBooks(200)
	original.startTasks()
	original.loadLightly()
	original.await("the log backup has files", original.hasLogFiles)
	snapshots := site.takeSnapshots(8 * time.Second)

	for _, way := range []struct {
		name    string
		restore func(*tiupSite)
	}{{"by hand", (*tiupSite).restoreByHand}, {"tiup", (*tiupSite).restoreWithTiup}} {
		t.Run(way.name, func(t *testing.T) {
			commits := len(original.bank.ledger())
			s := site.newCopy(t, snapshots, original.address, original.statusAddress)
			s.pause = 15 * time.Second
			way.restore(s)
			kill(s.stores[1].process)
			s.start(1)

			restored := &sqlBank{cluster: s.cluster, address: freeAddress(),
				accounts: original.accounts}
			restored.reopen(nil, snapshots.at)
			for _, table := range column[string](restored, "SHOW TABLES") {
				restored.exec("ADMIN CHECK TABLE " + table)
			}
			check(t, restored.transfer(t.Context(), s.rand))
			s.tasksStayPaused()
			s.pasteClosingSteps()

			commits = len(original.bank.ledger()) - commits
			failures := original.bank.countFailures()
			t.Logf("the original has made %d commits, and %d have failed", commits, failures)
			if commits == 0 || failures > 0 ||
				original.readKey(changefeedKey) != changefeed {
				t.Error("the original is harmed")
			}
		})
	}
}

// Copies of one moment need no repair, but the same isolation. So does a PD that was started first.
func TestRestoreWithoutRepair(t *testing.T) {
	needPacketCounter(t)
	site := underTiup(newBank(t, layout{zones: "a b c", logBackup: true}))
	site.startTasks()
	site.work(30)
	site.bank.stop()
	time.Sleep(3 * time.Second)
	snapshots := site.saveMoment()
	t.Run("tiup", func(t *testing.T) {
		s := site.newCopy(t, snapshots)
		s.restoreWithTiup()
		s.tasksStayPaused()
		if screen, _ := s.attempt("resume", "--tiup", "prod"); strings.Contains(screen, "kill") ||
			!strings.Contains(screen, "nothing is left to resume") {
			t.Error("resume does not say that it is done")
		}
	})
	t.Run("PD runs", func(t *testing.T) {
		s := site.newCopy(t, snapshots)
		counted := s.group
		s.group = 0 // a PD that is not isolated calls the old stores
		s.startPD()
		s.group = counted
		s.run(0, append([]string{"clean", "--yes"}, s.dirs()...)...)
		atOriginal := []string{"resume", "--yes", "--pd-url", site.pdAddress}
		if !strings.Contains(s.run(11, append(atOriginal, s.dirs()...)...), "ORIGINAL") {
			t.Error("resume does not warn of the original")
		}
		s.pause = 15 * time.Second
		s.obeyResume(`resume --pd-url "$PD_URL" ` + strings.Join(s.dirs(), " "))
		s.tasksStayPaused()
	})
}

const (
	changefeedKey = "/tidb/cdc/default/default/changefeed/info/warehouse"
	changefeed    = `{"sink-uri":"blackhole://","state":"normal"}`
	// logFolder is relative, so that the files of a copy show in its own folder.
	logFolder = "log-backup"
)

// startTasks writes the keys of "br log start", and that of a changefeed. No TiCDC runs.
func (c *cluster) startTasks() {
	check(c.T, os.Mkdir(c.path(logFolder), 0o755))
	task, err := (&brpb.StreamBackupTaskInfo{Name: "pitr", StartTs: uint64(c.now()), EndTs: 1 << 62,
		TableFilter: []string{"*.*"}, CompressionType: brpb.CompressionType_ZSTD,
		Storage: &brpb.StorageBackend{
			Backend: &brpb.StorageBackend_Local{Local: &brpb.Local{Path: logFolder}}}}).Marshal()
	check(c.T, err)
	for _, kv := range [][2]string{{"/tidb/br-stream/ranges/pitr/t", "u"},
		{"/tidb/br-stream/info/pitr", string(task)}, {changefeedKey, changefeed}} {
		_, err := c.callEtcd("kv/put", object{"key": []byte(kv[0]), "value": []byte(kv[1])})
		check(c.T, err)
	}
}

func (c *cluster) hasLogFiles() bool {
	files, _ := filepath.Glob(c.path(logFolder, "*", "*"))
	return len(files) > 0
}

func (c *cluster) readKey(key string) string {
	answer, err := c.callEtcd("kv/range", object{"key": []byte(key)})
	check(c.T, err)
	var keys struct{ KVs []struct{ Value []byte } }
	check(c.T, json.Unmarshal(answer, &keys))
	if len(keys.KVs) == 0 {
		return ""
	}
	return string(keys.KVs[0].Value)
}

// tasksStayPaused waits for longer than a log backup needs to flush.
func (c *cluster) tasksStayPaused() {
	if c.within(25*time.Second, c.hasLogFiles) {
		c.Error("the copy writes to the log backup of the original")
	}
	if record := c.readKey(changefeedKey); !strings.Contains(record, `"state":"stopped"`) {
		c.Errorf("the copy has the changefeed %s", record)
	}
}

// takeSnapshots copies one directory after the other, PD first.
func (s *tiupSite) takeSnapshots(apart time.Duration) moment {
	m := moment{s.TempDir(), time.Now(), s.bank.ledger()}
	take := func(p *process, dir string) {
		p.signal(syscall.SIGSTOP)
		defer p.signal(syscall.SIGCONT)
		s.copyDir(s.path(dir), m.folder)
	}
	for _, member := range s.members {
		take(member.process, member.name)
	}
	for _, store := range s.stores {
		time.Sleep(apart)
		take(store.process, store.dir)
	}
	return m
}

// newCopy puts snapshots into another folder, and gives all servers new ports. The test fails if
// the copy sends a packet to a server of s, or to one of more addresses.
func (s *tiupSite) newCopy(t *testing.T, m moment, more ...string) *tiupSite {
	c := underTiup(configureCluster(t, layout{zones: "a b c", logBackup: true}))
	c.bank = &clients{stop: func() {}, acked: m.ledger}
	c.disks.Hold = map[bank.Version]bool{}
	c.env = append(c.env, "PD_URL=http://"+c.pdAddress, "PD_PEER_URL=http://"+c.pdPeer)
	check(t, os.Mkdir(c.path(logFolder), 0o755))
	for i, member := range s.members {
		if i > 0 {
			c.addMember()
		}
		c.restoreFrom(m, member.name)
		more = append(more, member.client, member.peer)
	}
	for i, store := range s.stores {
		c.stores[i].id = store.id
		c.restoreFrom(m, store.dir)
		more = append(more, store.address, store.status)
	}
	c.deploy()
	c.forbidPacketsTo(more)
	return c
}

func needPacketCounter(t *testing.T) {
	nft, _ := exec.LookPath("nft")
	groups, _ := os.ReadFile("/proc/self/setgroups")
	if os.Getenv(inNamespace) == "" || !bytes.HasPrefix(groups, []byte("allow")) {
		nft = ""
	}
	need(t, "nft, as root", nft)
}

// forbidPacketsTo gives all later processes a group of their own, and counts its packets to some
// addresses. It drops none.
func (c *cluster) forbidPacketsTo(addresses []string) {
	nft := func(command string) string {
		out, err := exec.Command("nft", command).CombinedOutput()
		if err != nil {
			c.Fatalf("nft %s: %s", command, out)
		}
		return string(out)
	}
	var ports []string
	for _, address := range addresses {
		ports = append(ports, port(address))
	}
	_, err := fmt.Sscan(port(c.pdAddress), &c.group)
	check(c.T, err)
	table := fmt.Sprint("table ip copy", c.group)
	nft(fmt.Sprintf("%s { chain out { type filter hook output priority 0; meta skgid %d counter "+
		"tcp dport { %s } counter; }; }", table, c.group, strings.Join(ports, ", ")))
	c.Cleanup(func() {
		counts := regexp.MustCompile(`packets (\d+)`).FindAllStringSubmatch(nft("list "+table), -1)
		all, forbidden := counts[0][1], counts[1][1]
		c.Logf("the copy has sent %s packets, %s of them to the original", all, forbidden)
		if all == "0" || forbidden != "0" {
			c.Fail()
		}
	})
}

// pasteUpToResume pastes the commands of check and of its repair. It returns the one of resume,
// and the screen that has it.
func (s *tiupSite) pasteUpToResume(checkArgs ...string) (resume, screen string) {
	screen, _ = s.attempt(append([]string{"check"}, checkArgs...)...)
	if !strings.Contains(screen, "COPY") || !strings.Contains(screen, "pitr") {
		s.Error("check does not warn of the original and its log backup")
	}
	command := strings.Join(s.ending(screen), " ")
	if strings.HasPrefix(command, "resume ") {
		return command, screen
	}
	screen = s.typeLine(*tool + " " + command + " --yes")
	if strings.Contains(screen, "tikv-repair clean ") {
		s.follow(screen, "clean")
	}
	return strings.Join(s.printed(screen, "resume"), " "), screen
}

func (s *tiupSite) restoreWithTiup() {
	resume, screen := s.pasteUpToResume("--tiup", "prod")
	if strings.Contains(screen, "tikv-repair clean ") {
		s.Error("the restore takes more than three commands")
	}
	s.closingSteps = s.pasteResume(" " + resume)
}

func (s *tiupSite) restoreByHand() {
	dirs := s.dirs()
	for _, m := range s.members {
		dirs = append(dirs, m.name)
	}
	resume, screen := s.pasteUpToResume(dirs...)
	for _, m := range s.members {
		m.isActive = strings.Contains(screen, "Start PD as usual")
		if strings.Contains(screen, "("+s.path(m.name)+")") {
			s.pdAddress = m.client
			s.env = append(s.env, "PD_URL=http://"+m.client, "PD_PEER_URL=http://"+m.peer)
		}
	}
	s.obeyResume(resume)
}

// obeyResume starts each server when resume asks for it.
func (s *tiupSite) obeyResume(command string) {
	resume := s.spawn("resume", "bash", "-c", *tool+" "+command+" --yes --verbose")
	resume.mayEnd = true
	defer func() { s.tell("$ tikv-repair %s\n%s", command, resume.output()) }()
	s.await("resume asks for TiKV", func() bool {
		said := strings.Join(strings.Fields(resume.output()), " ")
		for _, m := range s.members {
			m.isActive = m.isActive || strings.Contains(said, "Start PD now on "+s.path(m.name)+",")
		}
		s.supervise()
		return startTiKV.MatchString(resume.output()) || !resume.runs()
	})
	for i := range s.stores {
		s.start(i)
		time.Sleep(s.pause)
	}
	s.await("resume has ended", func() bool { return !resume.runs() })
	if !resume.cmd.ProcessState.Success() {
		s.Fatal("resume has failed")
	}
	_, s.closingSteps, _ = strings.Cut(resume.output(), "Left for you")
}

// stepOfAMove matches a step, with its lines, that a copy must skip.
var stepOfAMove = regexp.MustCompile(`(?m)^\d+\. Only if the original is gone.*\n(?:[^\d\n].*\n)*`)

// pasteClosingSteps gives a copy's PD its other members. The suite may lack br, so it skips that
// line.
func (s *tiupSite) pasteClosingSteps() {
	s.typeSteps(stepOfAMove.ReplaceAllString(s.closingSteps, ""))
	for _, m := range s.members {
		if !m.isActive {
			s.installPD(m, "--join=http://"+s.pdAddress)
			m.isActive = true
			s.await(m.name+" has joined", func() bool {
				s.supervise()
				_, err := request("GET", "http://"+m.client+"/pd/api/v1/leader", nil)
				return err == nil
			})
		}
	}
	s.awaitMembers()
	s.follow(s.closingSteps, "discard")
}
