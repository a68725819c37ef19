# Names for what a person types. Everything honours CARGO_TARGET_DIR.
.PHONY: build test lint fmt demo serve memory soak interop failover bench bench-gate bench-compare bench-modes bench-scale bench-store bench-cold-reads bench-catch-up failover-bench fuzz jepsen-smoke jepsen book clean

VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p;T;q' Cargo.toml)
COMMIT := $(shell git describe --always --dirty --exclude '*' 2>/dev/null)
NAMED := RAFTMQ_VERSION="$(VERSION)$(if $(COMMIT), ($(COMMIT)))"
PRODUCTION_MODES := --cluster production --sync-flush-delay-ms 0.5 --in-flight 1,64,1024 --rounds 3 --seconds 2
build:            ## binaries mqbroker, mqnamesrv and the tools; --version tells their commit
	$(NAMED) cargo build --release --workspace
test:             ## Rust tests
	./test
lint:             ## formatting and clippy, as CI runs them
	cargo fmt --all --check
	cargo clippy --release --workspace --all-targets -- -D warnings
fmt:
	cargo fmt --all
demo:             ## three replicas, the leader killed, nothing lost
	./quickstart
serve:            ## a cluster in the foreground until Ctrl-C
	./quickstart --serve
memory:           ## what hostile clients can make broker and name server hold: a minute each
	RAFTMQ_MEMORY_FULL=1 cargo test --release -p raftmq-broker -p raftmq-namesrv --test memory -- --nocapture --include-ignored
soak:             ## NAMES (20000) topics, groups and clients that come and go leave nothing
	RAFTMQ_SOAK_NAMES=$(or $(NAMES),20000) cargo test --release -p raftmq-broker --test memory come_and_go -- --nocapture
interop:          ## all unmodified clients against fresh clusters
	./interop/ci
bench:            ## micro-benchmarks
	cargo bench -p raftmq-benches
bench-gate:       ## instructions and allocations of a message against the accepted ones
	./benches/gate
bench-compare:    ## every mode beside the Java broker; RIVALS=1: and beside Kafka and NATS; FULL=1: more and longer rounds
	./benches/compare $(if $(FULL),--full) $(if $(RIVALS),--rivals)
bench-modes:      ## what sync and async cost, by flush mode and distance, beside the Java broker's modes; PRODUCTION=1: README's figures, as root
	./benches/compare --modes $(if $(PRODUCTION),$(PRODUCTION_MODES))
bench-scale:      ## production size: many topics, groups, timers and connections; SYSTEM=raftmq,raftmq-bucket,rocketmq
	./benches/scale $(if $(SYSTEM),--system $(SYSTEM))
bench-store:      ## the storage without a broker around it
	./benches/store-all
bench-cold-reads: ## producers while a consumer drains what is only on disk
	./benches/cold-reads
bench-catch-up:   ## a replica that was away, and what its return costs
	./benches/catch-up
failover-bench:   ## the leader killed KILLS times (50) at half load: how long the set takes no messages
	./benches/failover --kills $(or $(KILLS),50)
fuzz:             ## every decoder under libFuzzer, TIME seconds each (60); TARGET="frame log": some
	./fuzz/run
jepsen-smoke:     ## clusters under faults, and controls that must fail; root
	./jepsen/run smoke $(if $(DIR),--dir $(DIR))
jepsen:           ## every kind of fault, three hours; goes on where it was interrupted; root
	./jepsen/run matrix --dir $(or $(DIR),/tmp/raftmq-jepsen/matrix)
book:             ## the manual as a site in target/book, with its links checked
	./scripts/manual --book
clean:
	cargo clean

.PHONY: programs dist deb symbols install uninstall test-deb
PREFIX ?= /usr/local
programs:         ## what a release holds, optimised as a whole: less CPU time a message
	scripts/rocksdb
	$(NAMED) scripts/build-shipped
dist: programs    ## a release as an archive, and its SHA-256
	PROFILE=shipped ./packaging/dist
deb: programs     ## a Debian package
	PROFILE=shipped ./packaging/deb
symbols: programs ## function names and line numbers for traces of the archive's and the package's programs
	mkdir -p "$${CARGO_TARGET_DIR:-target}/dist"
	cd "$${CARGO_TARGET_DIR:-target}" && "$(CURDIR)/packaging/symbols" shipped >"dist/raftmq-$(VERSION)-linux-$$(uname -m)-symbols.tar.xz"
install:          ## after build: programs, manual pages, completions and units below PREFIX (/usr/local); DESTDIR goes before it
	./packaging/install "$(PREFIX)" "$(DESTDIR)"
uninstall:        ## takes them away; settings and messages stay
	./packaging/install --remove "$(PREFIX)" "$(DESTDIR)"
test-deb: programs ## the package on a throw-away copy of this machine; root
	PROFILE=shipped ./packaging/test-deb
