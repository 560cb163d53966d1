package pd

import (
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"
)

// The deleted-rows file can return a sink to the recovery point only if that sink is a plain copy
// of the cluster: the same rows under the same names, and no others. This file lists the settings
// of TiCDC 5.4 to 8.5 that keep it one (pkg/config of pingcap/tiflow and pingcap/ticdc). Any other
// setting may not.

// harmlessSettings may have any value. They tune speed and checks, or concern other kinds of sinks.
var harmlessSettings = strings.Fields(`
	memory-quota case-sensitive enable-old-value force-replicate check-gc-safe-point
	enable-sync-point sync-point-interval sync-point-retention enable-table-monitor
	ignore-ineligible-table mounter consistent scheduler integrity changefeed-error-stuck-duration
	synced-status sql-mode
	cyclic-replication.replica-id cyclic-replication.filter-replica-ids
	cyclic-replication.id-buckets cyclic-replication.sync-ddl
	sink.transaction-atomicity sink.protocol sink.schema-registry sink.encoder-concurrency
	sink.terminator sink.date-separator sink.enable-partition-separator sink.file-index-digit
	sink.enable-kafka-sink-v2 sink.only-output-updated-columns sink.content-compatible
	sink.delete-only-output-handle-key-columns sink.safe-mode sink.advance-timeout-in-sec
	sink.kafka-config sink.pulsar-config sink.cloud-storage-config sink.csv sink.open sink.debezium
	sink.debezium-disable-schema sink.send-bootstrap-interval-in-sec sink.send-all-bootstrap-at-start
	sink.send-bootstrap-in-msg-count sink.send-bootstrap-to-all-partition sink.case-sensitive
	sink.integrity sink.force-replicate`)

// harmlessParameters are those of a MySQL sink, in its URI or in sink.mysql-config.
var harmlessParameters = strings.Fields(`
	worker-count max-txn-row max-multi-update-row max-multi-update-row-size tidb-txn-mode safe-mode
	ssl-ca ssl-cert ssl-key time-zone write-timeout read-timeout timeout transaction-atomicity
	batch-dml-enable enable-batch-dml multi-stmt-enable enable-multi-statement cache-prep-stmts
	enable-cache-prepared-statement has-vector-type`)

// harmlessValues has the settings that are harmless only with one value, or with null.
var harmlessValues = map[string]any{
	"bdr-mode": false, "cyclic-replication.enable": false, "filter.rules": []any{"*.*"},
	"filter.ignore-txn-start-ts": []any{}, "filter.event-filters": []any{},
	"sink.dispatchers": []any{}, "sink.column-selectors": []any{}}

// sectionsOfSettings are judged by their members.
var sectionsOfSettings = []string{"filter", "sink", "sink.mysql-config", "cyclic-replication"}

// findSpecialSetting names the first setting that is not known to be harmless; "" if all are.
// prefix is that of the names in config.
func findSpecialSetting(prefix string, config map[string]any) string {
	for _, key := range slices.Sorted(maps.Keys(config)) {
		name, value := prefix+key, config[key]
		section, isSection := value.(map[string]any)
		switch {
		case value == nil, slices.Contains(harmlessSettings, name),
			prefix == "sink.mysql-config." && slices.Contains(harmlessParameters, key),
			reflect.DeepEqual(value, harmlessValues[name]):
		case !isSection || !slices.Contains(sectionsOfSettings, name):
			return name
		default:
			if special := findSpecialSetting(name+".", section); special != "" {
				return special
			}
		}
	}
	return ""
}

// hasHarmlessParameters tells whether the URI of a MySQL sink has only such parameters.
func hasHarmlessParameters(uri string) bool {
	parsed, err := url.Parse(uri)
	if err != nil {
		return false
	}
	parameters, err := url.ParseQuery(parsed.RawQuery)
	for _, name := range harmlessParameters {
		parameters.Del(name)
	}
	return err == nil && len(parameters) == 0
}
