# The targets of the book, as thin names for the npm scripts that do the work.

.PHONY: init gencert compile test start bench

# Where the book keeps certificates and the ACL.
CONFIG_PATH ?= $(HOME)/.proglog

# The shell reads these paths from the environment, so they may contain spaces and quotes.
# zsh and sh do not expand the tilde in `make CONFIG_PATH=~/certs`.
# <start> anchors the match, because patsubst would collapse consecutive spaces.
gencert: export OUTPUT = $(subst <start>,,$(subst <start>~/,$(HOME)/,<start>$(CONFIG_PATH)))
gencert: export CERTS = $(CURDIR)/deploy/certs

# Install what package-lock.json names, and compile src/ into dist/.
init:
	node scripts/setup.mjs --build

# Certificates by cfssl, as in the book: a CA, a server, the clients root and nobody; and the
# ACL. `proglog certs` does the same without cfssl, and makes certificates for peers.
gencert:
	mkdir -p "$$OUTPUT"
	cd "$$OUTPUT" && cfssl gencert -initca "$$CERTS/ca-csr.json" | cfssljson -bare ca
	cd "$$OUTPUT" && $(CFSSL_SIGN) -profile=server "$$CERTS/server-csr.json" | cfssljson -bare server
	cd "$$OUTPUT" && $(CFSSL_SIGN) -profile=client -cn=root "$$CERTS/client-csr.json" | cfssljson -bare root-client
	cd "$$OUTPUT" && $(CFSSL_SIGN) -profile=client -cn=nobody "$$CERTS/client-csr.json" | cfssljson -bare nobody-client
	chmod 600 "$$OUTPUT"/*-key.pem
	cp deploy/certs/model.conf deploy/certs/policy.csv "$$OUTPUT"/

CFSSL_SIGN = cfssl gencert -ca=ca.pem -ca-key=ca-key.pem -config="$$CERTS/ca-config.json"

# Generate the gen folders from proto/.
compile: init
	npm run generate

test:
	npm test

start:
	npm start

bench:
	npm run bench
