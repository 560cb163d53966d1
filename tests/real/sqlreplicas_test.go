package real

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The site e is lost, and w has two stores. The printed steps must bring all replicas back, and
// keep the rules that the operator has changed meanwhile.
func TestSQLReplicasComeBack(t *testing.T) {
	c := newTiDB(t, layout{zones: "e e w w",
		rules: []rule{{"e", "voter", 2}, {"w", "voter", 1}}}, 100)
	c.closeBank()
	// The rules have placed the first regions. From here on, PD has its usual default.
	check(t, c.post("config/placement-rule/pd", object{"group_id": "pd", "rules": []object{
		{"id": "default", "role": "voter", "count": 3, "location_labels": []string{"zone"}}}}))
	const key = " (id BIGINT PRIMARY KEY AUTO_INCREMENT) "
	for _, statement := range []string{
		`CREATE PLACEMENT POLICY Home LEADER_CONSTRAINTS = "[+zone=e]"
			FOLLOWER_CONSTRAINTS = '{"+zone=e": 1, "+zone=w": 1}' SURVIVAL_PREFERENCES = "[zone]"`,
		"CREATE PLACEMENT POLICY `it's` CONSTRAINTS = '{+zone=e: 2, +zone=w: 1}'",
		"CREATE PLACEMENT POLICY west CONSTRAINTS = '{+zone=w: 1}'",
		"ALTER RANGE meta PLACEMENT POLICY = home",
		"CREATE TABLE orders" + key + "PLACEMENT POLICY = home",
		"CREATE TABLE moved" + key + "PLACEMENT POLICY = `it's`",
		// These leave records in PD that do not fit the schema.
		"CREATE TABLE visits" + key + "PLACEMENT POLICY = west",
		"ALTER TABLE visits ATTRIBUTES 'merge_option=deny'",
		"ALTER TABLE visits PARTITION BY HASH (id) PARTITIONS 2",
		"CREATE TABLE staging" + key + "PLACEMENT POLICY = west",
		"ALTER TABLE visits EXCHANGE PARTITION p0 WITH TABLE staging",
	} {
		c.exec(statement)
	}
	c.setOwnRules("x", 2, 1)
	c.setOwnRules("y", 2, 1)
	keys := map[string][]byte{"meta": []byte("mDB"), "x": []byte("x1"), "y": []byte("y1")}
	for _, table := range []string{"accounts", "orders", "moved", "staging"} {
		keys[table] = row(c.tableID("bank", table), 1)
	}
	count := func(want string) {
		t.Helper()
		for pair := range strings.FieldsSeq(want) {
			name, zones, _ := strings.Cut(pair, "=")
			c.awaitZones(name, keys[name], zones)
		}
	}
	count("accounts=... orders=eew meta=eew moved=eew staging=w x=eew y=eew")
	c.crash()
	if strings.Contains(unwrap(c.checkAll()), "warning pd-schema") {
		t.Error("check warns of TiDB's own leftovers")
	}
	c.lose(0, 1)
	args, _ := c.accept(c.advised())
	c.run(0, args...)
	c.skipsLeases = true
	left := c.resumeForSteps()
	count("accounts=ww orders=ww meta=ww moved=ww staging=w x=ww y=ww")
	const home = "policy home (bank.orders, range meta) has only 2 replicas, not 3"
	if !strings.Contains(unwrap(left), home) || strings.Contains(left, "TiDB_DDL") ||
		strings.Contains(left, "policy west") {
		t.Error("the steps must name the relaxed policies, and no rule of TiDB")
	}

	c.startTiDB()
	c.exec("ALTER PLACEMENT POLICY `it's` CONSTRAINTS = '{+zone=w: 2}'")
	c.setOwnRules("y", 0, 1)
	c.follow(left, "discard")
	status := append([]string{"status"}, c.dirs()...)
	if open := unwrap(c.run(0, status...)); !strings.Contains(open, home) ||
		!strings.Contains(open, "max-replicas") || !strings.Contains(open, "group x") ||
		strings.Contains(open, "bank.moved") || strings.Contains(open, "group y") {
		t.Error("status does not name exactly the open steps")
	}

	paste := func(steps string) {
		for _, line := range regexp.MustCompile(`curl .*`).FindAllString(steps, -1) {
			out, _, status := c.execute("env", "no_proxy=*", "bash", "-c", line)
			c.tell("$ %s\n%s(exit status %d)", line, out, status)
		}
		for _, line := range printedSQL(steps) {
			c.exec(line)
		}
	}
	before, after := splitAtNewStores(left)
	if !strings.Contains(before, "max-replicas") || !strings.Contains(unwrap(before), home) {
		t.Error("the steps must restore the number of replicas before the stores are added")
	}
	paste(before)
	for range 2 {
		c.stores = append(c.stores, &store{dir: fmt.Sprint("store", len(c.stores)), zone: "e",
			address: freeAddress(), status: freeAddress()})
	}
	c.start(4, 5)
	c.awaitStores()
	check(t, c.post("stores/limit", object{"rate": 600}))
	paste(after)
	count("accounts=... orders=eew meta=eew moved=ww staging=w x=eew y=w")
	if strings.Contains(c.run(0, status...), "open") {
		t.Error("status still names a step")
	}
	check(t, c.post("config/replicate", object{"max-replicas": 4}))
	paste(left)
	var rule struct{ Count int }
	check(t, c.get("config/rule/pd/default", &rule))
	if rule.Count != 4 {
		t.Errorf("the steps have replaced a newer max-replicas by %d", rule.Count)
	}
}

// splitAtNewStores returns the numbered steps that are due before stores are added, and the others.
func splitAtNewStores(steps string) (before, after string) {
	for _, step := range regexp.MustCompile(`(?m)^ *\d+\. `).Split(steps, -1) {
		if strings.Contains(unwrap(step), "before you add stores") {
			before += step
		} else {
			after += step
		}
	}
	return before, after
}

// setOwnRules gives the keys that begin with a letter some voters in the zones e and w.
func (c *cluster) setOwnRules(letter string, e, w int) {
	c.Helper()
	const encoded = "%x00000000000000f8"
	var rules []object
	for zone, count := range map[string]int{"e": e, "w": w} {
		if count > 0 {
			rules = append(rules, object{"group_id": letter, "id": zone, "role": "voter",
				"start_key": fmt.Sprintf(encoded, letter[0]),
				"end_key":   fmt.Sprintf(encoded, letter[0]+1), "count": count,
				"label_constraints": []object{
					{"key": "zone", "op": "in", "values": []string{zone}}}})
		}
	}
	check(c.T, c.post("config/placement-rule/"+letter,
		object{"group_id": letter, "group_index": 5, "group_override": true, "rules": rules}))
}

// awaitZones waits until the sorted zones of a key's voters match a pattern.
func (c *cluster) awaitZones(name string, key []byte, pattern string) {
	c.Helper()
	want := regexp.MustCompile("^" + pattern + "$")
	c.await(name+" has its voters in "+pattern, func() bool {
		var zones []string
		for _, id := range c.regionOf(key).voters() {
			zones = append(zones, c.storeOf(id).zone)
		}
		slices.Sort(zones)
		return want.MatchString(strings.Join(zones, ""))
	})
}
