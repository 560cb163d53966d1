#!/usr/bin/env python3
"""Repeats the transactions of a deleted-rows file on a running TiDB: see deleted-rows.md.

Without --shape, it only counts the transactions of each shape. It reads the password from
MYSQL_PWD or ~/.my.cnf, and exits with status 1 if a selected transaction was not entered.
"""
import argparse
import collections
import decimal
import json
import os
import struct
import sys

NUMBERS = {"tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "year"}
# This table has each transaction that was entered, so that a second run repeats none.
JOURNAL = "tikv_repair.reentered"


class Conflict(Exception):
    """A transaction cannot be repeated as it was."""


def read_transactions(path):
    """Returns the lines of each transaction, in the order of the commits, without TiDB's own."""
    by_start = collections.defaultdict(list)
    with open(path, encoding="utf-8") as file:
        for line in map(json.loads, file):
            if line["key_decoded"]["kind"] == "row" and not line["table"].startswith("mysql."):
                by_start[line["transaction"]].append(line)
    return sorted(by_start.values(), key=lambda lines: int(lines[0]["commit_ts"]))


def shape_of(lines):
    """Counts the rows of a transaction by table. No shape selects a known partial transaction."""
    if any(line.get("partial") for line in lines):
        return None
    counts = collections.Counter(line["table"] for line in lines)
    return ",".join(f"{table}={n}" for table, n in sorted(counts.items()))


def quote(name):
    return "`" + name.replace("`", "``") + "`"


class Table:
    """Writes the statements for one table, as it is defined now."""

    def __init__(self, cursor, name, amounts):
        cursor.execute("SELECT column_name, data_type, column_key FROM information_schema.columns "
                       "WHERE table_schema = %s AND table_name = %s", name.partition(".")[::2])
        columns = cursor.fetchall()
        self.name = ".".join(map(quote, name.split(".", 1)))
        self.escape = cursor.connection.escape
        self.types = {column: kind for column, kind, _ in columns}
        self.key = {column for column, _, key in columns if key == "PRI"}
        self.amounts = {column for column in self.types if f"{name}.{column}" in amounts}

    def literal(self, column, value):
        if column not in self.types:
            raise Conflict(f"{self.name} has no column {column}: repeat the schema change first")
        kind = self.types[column]
        if value is None:
            return "NULL"
        if isinstance(value, dict):
            data = bytes.fromhex(value["hex"])
            return str(int.from_bytes(data, "big")) if kind == "bit" else f"x'{data.hex()}'"
        if kind in NUMBERS:  # SQL would compare a string with a number as two floats
            return format(decimal.Decimal(value), "f")
        if kind == "float":  # SQL compares it as a double, so the literal needs all those digits
            single, = struct.unpack("f", struct.pack("f", float(value)))
            return format(single, ".17e")
        if kind == "json":
            return f"CAST({self.escape(value)} AS JSON)"
        return self.escape(value)

    def where(self, row, columns):
        """Selects a row only if it still has its values in these columns."""
        columns = self.key | set(columns) if self.key else row
        tests = (f"{quote(c)} <=> {self.literal(c, row[c])}" for c in columns if c in row)
        return "WHERE " + " AND ".join(tests) + " LIMIT 1"

    def statement(self, line):
        """Returns the SQL for a line, or None if the line changes nothing."""
        if "before" not in line or line["change"] == "put" and "row" not in line:
            raise Conflict(f"the file has no columns for key {line['key']}")
        before, row = line["before"], line.get("row")
        if before == row:
            return None
        if row is None:
            return f"DELETE FROM {self.name} {self.where(before, before)}"
        values = {c: self.literal(c, v) for c, v in row.items() if not before or before[c] != v}
        if before is None:
            return (f"INSERT INTO {self.name} ({', '.join(map(quote, values))}) "
                    f"VALUES ({', '.join(values.values())})")
        added = {c for c in values if c in self.amounts and None not in (before[c], row[c])}
        for c in added:
            values[c] = f"{quote(c)} + {values[c]} - {self.literal(c, before[c])}"
        # A column with ON UPDATE CURRENT_TIMESTAMP keeps its value only if it is assigned.
        assignments = ", ".join(f"{quote(c)} = {values.get(c, quote(c))}" for c in row)
        return f"UPDATE {self.name} SET {assignments} {self.where(before, values.keys() - added)}"


def enter(cursor, lines, tables):
    """Runs one transaction up to its commit. Returns False if an earlier run has entered it."""
    if not cursor.execute(f"INSERT IGNORE INTO {JOURNAL} VALUES (%s)", [lines[0]["transaction"]]):
        return False
    # Deletes come first and inserts last, so that a unique value is free before it is used again.
    for line in sorted(lines, key=lambda line: (line["change"] == "put", not line.get("before"))):
        statement = tables[line["table"]].statement(line)
        if statement and cursor.execute(statement) != 1:
            raise Conflict(f"a row of {line['table']} has changed since: key {line['key']}")
    return True


def enter_all(transactions, args):
    """Enters each transaction entirely or not at all, and returns the number of conflicts."""
    try:
        import pymysql  # only now, because counting the shapes does not need it
    except ImportError:
        sys.exit("cannot connect to TiDB: install PyMySQL, for example the package python3-pymysql")
    db = pymysql.connect(host=args.host, port=args.port, user=args.user, charset="utf8mb4",
                         password=os.environ.get("MYSQL_PWD", ""), read_default_file="~/.my.cnf",
                         client_flag=pymysql.constants.CLIENT.FOUND_ROWS)
    cursor = db.cursor()
    # The file has times in UTC, and has the rows that foreign keys have cascaded to.
    cursor.execute("SET time_zone = '+00:00', foreign_key_checks = 0, "
                   "sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO', "
                   "allow_auto_random_explicit_insert = 1")
    cursor.execute("CREATE DATABASE IF NOT EXISTS tikv_repair")
    cursor.execute(f"CREATE TABLE IF NOT EXISTS {JOURNAL} (start_ts BIGINT UNSIGNED PRIMARY KEY)")
    names = {line["table"] for lines in transactions for line in lines}
    tables = {name: Table(cursor, name, args.amount) for name in names}
    counts = collections.Counter()
    for lines in transactions:
        try:
            outcome = "new" if enter(cursor, lines, tables) else "old"
            db.commit()
        except (Conflict, pymysql.DatabaseError) as error:
            db.rollback()
            outcome = "conflict"
            print(f"transaction {lines[0]['transaction']}: {error}", file=sys.stderr)
        counts[outcome] += 1
    print(f"{counts['new']} entered, {counts['old']} entered before, {counts['conflict']} failed")
    return counts["conflict"]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("file")
    parser.add_argument("--shape", action="append", default=[],
                        help="enter the transactions of this shape; can be repeated")
    parser.add_argument("--amount", action="append", default=[], metavar="DB.TABLE.COLUMN",
                        help="add the difference to this column; can be repeated")
    parser.add_argument("--host", default="127.0.0.1")
    parser.add_argument("--port", type=int, default=4000)
    parser.add_argument("--user", default="root")
    args = parser.parse_args()
    transactions = read_transactions(args.file)
    shapes = collections.Counter(map(shape_of, transactions))
    for shape, n in shapes.most_common():
        print(f"{n:7}  {shape or 'known to be partial'}")
    for shape in set(args.shape) - set(shapes):
        parser.error(f"no transaction has the shape {shape}")
    columns = {f"{line['table']}.{column}" for lines in transactions for line in lines
               for column in line.get("row") or line.get("before") or ()}
    for amount in set(args.amount) - columns:
        parser.error(f"no row has the column {amount}")
    selected = [lines for lines in transactions if shape_of(lines) in args.shape]
    if selected and enter_all(selected, args):
        sys.exit(1)


if __name__ == "__main__":
    main()
