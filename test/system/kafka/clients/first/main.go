// A first program with franz-go or sarama, which the first argument names.
// `kafka-clients-first.system.ts` describes its steps.
package main

import (
	"fmt"
	"os"
	"strings"
)

const existing = "existing"

var values = []string{"first", "second", "third"}

var programs = map[string]func(servers, name string){
	"franz-go": runFranz,
	"sarama":   runSarama,
}

func main() {
	programs[os.Args[1]](os.Args[2], os.Args[3])
}

func fail(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](result T, err error) T {
	fail(err)
	return result
}

func report(step string, words ...string) {
	fmt.Printf("%s: %s\n", step, strings.Join(words, " "))
}
