#!/bin/sh
# compare.sh SOURCE TARGET TOPIC : compares partition, order, timestamp, key, headers and value of all records.
set -eu
topic=$3

dump() {
    kcat -C -q -e -Z -b "$1" -t "$topic" -f '%p %T %K %k %h %S %s\n' | sort --stable --key 1,1
}

dump "$1" >source.records
dump "$2" >target.records
cmp source.records target.records
echo "$(wc -l <target.records) equal records"
