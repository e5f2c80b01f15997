#!/usr/bin/env bash
# Prints the record count and SHA-256 digest of each partition of a topic, to compare a copy with its source. The digest
# covers the keys, values, headers, timestamps and order of all committed records, but not their offsets.
#
#   --latest      only the latest value of each key, without deleted keys: for compacted topics
#   --since MS    only records with this Unix timestamp or a later one: if retention deletes the older ones
#
# It needs kcat 1.7 or later. Further arguments go to kcat, such as `-F client.conf` for TLS and passwords.
set -euo pipefail
export LC_ALL=C

usage() {
  echo "Usage: digest.sh [--latest] [--since MS] BROKER TOPIC [KCAT-ARGUMENT...]" >&2
  exit 2
}

filter="cat"
since=""
while [[ ${1:-} == --* ]]; do
  if [[ $1 == --latest ]]; then
    filter=latest_values
  elif [[ $1 == --since && ${2:-} =~ ^[0-9]{1,13}$ ]]; then
    since=$2
    shift
  else
    usage
  fi
  shift
done
(($# >= 2)) || usage
broker=$1 topic=$2
shift 2
[[ ${1:--X} == -[!-]* ]] || usage
kcat=(kcat -b "$broker" "$@")

# Prints a line for each record of a partition: key, value, timestamp and headers, separated by tabs. kcat's JSON
# escapes tabs, newlines and quotes, and keeps all other bytes. A JSON parser would replace those that are not UTF-8.
records() {
  "${kcat[@]}" -C -t "$topic" -p "$1" -o beginning -e -q -J -X isolation.level=read_committed |
    awk -v since="$since" '{
      key = index($0, ",\"key\":")
      value = index($0, ",\"payload\":")
      headers = index($0, ",\"headers\":")
      if (!key || value < key || headers > key || !match($0, /"ts":-?[0-9]+/)) {
        print "digest.sh: unexpected output from kcat" > "/dev/stderr"
        exit 1
      }
      time = substr($0, RSTART + 5, RLENGTH - 5)
      if (since != "" && time + 0 < since + 0) next
      print substr($0, key, value - key) "\t" substr($0, value) "\t" time "\t" (headers ? substr($0, headers, key - headers) : "")
    }'
}

# The sort is stable, so the last line of a key is its latest record. Compaction keeps all records without a key.
latest_values() {
  sort -s -t $'\t' -k 1,1 | awk -F '\t' '
    ($1 != key || key == ",\"key\":null") && is_live { print line }
    { key = $1; line = $0; is_live = $2 != ",\"payload\":null}" }
    END { if (is_live) print line }'
}

# Usage: end_offset PARTITION ISOLATION-LEVEL
end_offset() {
  "${kcat[@]}" -Q -t "$topic:$1:-1" -X "isolation.level=$2" | awk '{ print $NF }'
}

count_file=$(mktemp)
trap 'rm -f "$count_file"' EXIT

# A request for only this topic could create it.
partitions=$("${kcat[@]}" -L | awk -v name="\"$topic\"" '$1 == "topic" && $2 == name { print $4 }')
if ((${partitions:-0} == 0)); then
  echo "digest.sh: $broker has no topic $topic" >&2
  exit 1
fi
for ((partition = 0; partition < partitions; partition++)); do
  # MirrorMaker stops at an open transaction too, so both digests would lack the records after it.
  end=$(end_offset "$partition" read_uncommitted)
  stable=$(end_offset "$partition" read_committed)
  if ((stable < end)); then
    echo "digest.sh: partition $partition of $topic has an open transaction at offset $stable" >&2
    exit 1
  fi
  digest=$(records "$partition" | "$filter" | awk -v file="$count_file" '1; END { print NR > file }' | sha256sum)
  echo "$topic [$partition] $(<"$count_file") records ${digest%% *}"
done
