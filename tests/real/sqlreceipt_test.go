package real

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"testing"
)

// The survivor of the accounts lags. TiDB first shows which transfers the survivors have, after a
// repair that keeps all commits. After the advised rewind, each of them must be in the cluster or
// in the receipt, and the receipt must be enough to insert it again. A sequence must not repeat a
// number.
func TestSQLReceipt(t *testing.T) {
	c := newTiDB(t, twoSurvivors, 1000)
	c.exec("CREATE SEQUENCE test.invoices NOCACHE")
	c.rowsApart("bank", "accounts")
	c.work(100)
	c.freeze(1)
	c.work(50)
	const nextInvoice = "SELECT NEXTVAL(test.invoices)"
	invoice := c.number(nextInvoice)
	c.work(50)
	outage := c.saveMoment()

	const transfers = "SELECT CONCAT_WS(',', id, account, version) FROM transfers USE INDEX () " +
		"ORDER BY id"
	var survived []string
	c.from(outage, "all commits are kept", func(c *sqlBank) {
		c.lose(2, 3)
		c.run(0, c.recover("--yes")...)
		c.resume()
		c.startTiDB()
		survived = column[string](c, transfers)
	})
	c.from(outage, "the advised rewind", func(c *sqlBank) {
		c.lose(2, 3)
		p := c.backInService(c.advised())
		if next := c.number(nextInvoice); next <= invoice {
			c.Errorf("the sequence gives %d after %d", next, invoice)
		}
		kept := len(column[string](c, transfers))
		receipt, err := os.ReadFile(p.DeletedRows)
		check(c.T, err)
		for text := range bytes.Lines(receipt) {
			var line struct {
				Table string
				Row   struct{ ID, Account, Version any }
			}
			check(c.T, json.Unmarshal(text, &line))
			if r := line.Row; line.Table == "bank.transfers" {
				check(c.T, c.try(fmt.Sprintf("INSERT INTO transfers VALUES (%s, %s, %s)", r.ID,
					r.Account, r.Version)))
			}
		}
		all := column[string](c, transfers)
		c.Logf("%d transfers were acknowledged, and the survivors had %d. The cluster has %d, "+
			"and the receipt %d", len(outage.ledger), len(survived), kept, len(all)-kept)
		if kept == len(all) || !slices.Equal(all, survived) {
			c.Error("the cluster and the receipt do not add up to the transfers of the survivors")
		}
	})
}
