# `make help` lists the commands. Variables:
#
#   CONFIGURATION=Debug       default: Release
#   TESTS='unit Colo.Cli.Tests'   test: only these folders of tests/, or these projects
#   FILTER='*Checkpoint*'     test, kvm: only these methods
#   JOBS=4                    test: number of projects that run at the same time
#   PARTS='rare chaos'        verify: only these parts
#   SEEDS=1000 SEED_FIRST=1   simulate
#   REPLICAS=3                chaos, powercut: the number of copies (default: 2)
#   POINTS=2000               powercut: random power cuts for each recording
#   DOCS_BASE=/colo/          docs: the path under which the site is served
#   FUZZ_SECONDS=60           fuzz
#   ROUNDS=20 SEED=7          chaos
#   STACKED='--cases 0 2'     pauses, deaths, lossy, load: arguments
#   FROM=COMMIT               upgrade, e2e: the older version (upgrade: default is the previous release)
#   SCENARIO='*drained*'      e2e, e2e-stacked: only these scenarios
#   KUBEVIRT=FOLDER           e2e-kubevirt: KubeVirt's manifest and image archives (docs/kubevirt.md)
#   BENCH='--rounds 3'        bench: arguments
#   SCALE='--volumes 200'     scale: arguments
#   REPOSITORY=... TAG=0.2.0  images

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

CONFIGURATION ?= Release
TESTS ?=
FILTER ?=
SCENARIO ?=
JOBS ?= 4
BENCH ?=
FUZZ_SECONDS ?= 60
SCALE ?=
STACKED ?=
POINTS ?= 2000
REPLICAS ?= 2
SEEDS ?= 1000
SEED_FIRST ?= 1
ROUNDS ?= 20
SEED ?=
# Each takes less than an hour on two cores.
PARTS ?= rare-core rare-features ui-test large faults seeds upgrade kubevirt \
	e2e-volumes e2e-alerts e2e-claims e2e-ipv6 e2e-vms e2e-debian e2e-page e2e-stacked e2e-machine \
	cgroup2 vm migration kvm vlan hardware iso memory stages powercut fuzz chaos standby pauses deaths lossy load \
	simulate-mixed simulate-moves simulate-snapshots simulate-buffers simulate-loss simulate-unusable simulate-damage simulate-three

SIMULATOR = tests/simulation/Colo.Simulation/bin/$(CONFIGURATION)/net11.0/Colo.Simulation
STACKED_CLUSTER = eng/precompile.sh && tests/faults/Colo.Stacked/bin/$(CONFIGURATION)/net11.0/colo-stacked

export CONFIGURATION TESTS FILTER JOBS SCENARIO FROM
export DOTNET_CLI_TELEMETRY_OPTOUT := 1
export DOTNET_NOLOGO := 1

.PHONY: help deps build run run-vm vm test lint verify rare seeds faults bench format fuzz powercut stages chaos memory upgrade kubevirt scale
.PHONY: simulate simulate-mixed simulate-moves simulate-snapshots simulate-buffers simulate-loss simulate-unusable simulate-damage simulate-three e2e e2e-volumes e2e-alerts e2e-claims e2e-ipv6 e2e-vms e2e-kubevirt images manifests crds clean

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-17s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

run: ## Demo: a disk loses its node, fails over and is verified
	@eng/demo.sh

run-vm: ## Demo: a VM loses its node, and a TCP connection continues
	@ROUNDS=1 eng/demo-vm.sh

build: ## Build everything; needs only the .NET SDK
	@eng/build.sh

.PHONY: ui ui-test
ui: ## Build everything with the web page of `kubectl colo ui` (needs npm)
	@eng/ui.sh
	@eng/build.sh

ui-test: ui ## Lint that page, and test it in Chromium against real agents
	@eng/deps.sh browser
	@eng/ui.sh lint
	@eng/ui.sh test

deps: ## Install the Debian packages that tests need (root or sudo)
	@eng/deps.sh

test: deps build ## Run the unit, integration and simulation tests
	@eng/test.sh

lint: build ## Check the format and lint the files that were added after the release 3640cc10
	@eng/lint.sh

verify: deps build ## All long runs except scale and bench, in parts (root)
	@eng/verify.sh $(PARTS)

CORE_PROJECTS = (Colo.@(Operator|Agent|Control|Replication|EndToEnd).Tests)

.PHONY: rare-core rare-features
rare: rare-core rare-features ## Costly tests of rare combinations of faults

rare-core: deps build ## ... of the operator, the agent and replication
	@TESTS=rare PROJECTS='@$(CORE_PROJECTS)' eng/test.sh

rare-features: deps build ## ... of the other projects
	@TESTS=rare PROJECTS='!$(CORE_PROJECTS)' eng/test.sh

.PHONY: large
large: deps build ## Run the operator beside 5 GB of a tenant's objects, and read a file from a backup of 8 GiB (needs 20 GB of memory)
	@eng/deps.sh large
	@eng/kube.sh >/dev/null
	@tests/integration/Colo.Operator.Tests/bin/$(CONFIGURATION)/net11.0/Colo.Operator.Tests -noColor -noLogo -showLiveOutput \
		-explicit only -class '*.LargeObjectTests'
	@tests/integration/Colo.Cli.Tests/bin/$(CONFIGURATION)/net11.0/Colo.Cli.Tests -noColor -noLogo -showLiveOutput \
		-explicit only -class '*.LocalExportTests'

seeds: build ## A short run of the fault simulator, and its search for planted bugs
	@TESTS=seeds eng/test.sh

faults: deps build ## Short runs of random kills, power cuts, fuzzing and chaos
	@eng/deps.sh bench
	@TESTS=faults JOBS=3 eng/test.sh

vm: deps build ## Kill the nodes of VMs in lockstep 130 times, and measure checkpoints
	@ROUNDS=10 eng/demo-vm.sh
	@eng/debian-guest/run.sh
	@COLO_KILL_ROUNDS=100 tests/integration/Colo.Vm.Tests/bin/$(CONFIGURATION)/net11.0/Colo.Vm.Tests -noColor -noLogo -showLiveOutput \
		-parallel none -explicit on -method '*random_moment' -method '*Figures*'
	@COLO_KILL_ROUNDS=20 tests/integration/Colo.Vm.Tests/bin/$(CONFIGURATION)/net11.0/Colo.Vm.Tests -noColor -noLogo -method '*over_IPv6*'

.PHONY: migration kvm bench-vm
migration: deps build ## Kill at random in 50 migrations and 30 hot plugs, and measure the pause beside bare QEMU's (root)
	@COLO_KILL_ROUNDS=50 tests/integration/Colo.Vm.Tests/bin/$(CONFIGURATION)/net11.0/Colo.Vm.Tests -noColor -noLogo -showLiveOutput \
		-method '*random_step'
	@COLO_KILL_ROUNDS=30 tests/integration/Colo.Vm.Tests/bin/$(CONFIGURATION)/net11.0/Colo.Vm.Tests -noColor -noLogo -showLiveOutput \
		-class '*HotPlugKillTests'
	@MODE=Restart eng/debian-guest/run.sh migrate

kvm: deps build ## Run VMs with KVM: this machine's if it works, or else that of an emulated machine (root)
	@eng/kvm.sh

.PHONY: vlan
vlan: deps build ## Test the VLANs of VMs on real bridges, on an emulated machine if this kernel cannot filter VLANs (root)
	@eng/vlan.sh

.PHONY: hardware
hardware: deps build ## Run Linux on hardware version 3: Secure Boot, a disk that the TPM unlocks, and the devices of VMware
	@eng/deps.sh hardware
	@GUEST_HARDWARE=1 GUEST_ADDRESS=dhcp eng/vm-guest/make.sh artifacts/hardware
	@tests/integration/Colo.Vm.Tests/bin/$(CONFIGURATION)/net11.0/Colo.Vm.Tests -noColor -noLogo -showLiveOutput \
		-explicit only -class '*.LinuxHardwareTests'

.PHONY: iso
iso: deps build ## Install Debian from an ISO with UEFI, and boot it by its boot entry after the death of its node (root)
	@eng/iso-guest/run.sh

bench-vm: build ## Measure a Debian guest in both modes, with KVM if this machine's works (root)
	@eng/debian-guest/run.sh boot measure kill crash measure

e2e: ## Run scenarios on a three-node cluster on this machine (root)
	@eng/e2e.sh

e2e-volumes: ## The scenarios of e2e without claims, alerts, VMs and the web page
	@SCENARIO='-*Claim* -*Alert* -*.Scenarios.Vm* -*.PageTests.* -*.KubeVirtTests.*' eng/e2e.sh

e2e-alerts: ## Cause alerts on that cluster, follow their runbooks, and query the dashboards
	@SCENARIO='*Alert*' eng/e2e.sh

e2e-claims: ## The scenarios of e2e with claims
	@SCENARIO='*Claim* -*Alert* -*.Scenarios.Vm* -*.PageTests.*' eng/e2e.sh

e2e-ipv6: ## Three scenarios of e2e on nodes whose primary family is IPv6
	@COLO_IPV6=1 SCENARIO='*Primary_killed *Claim_whose_node_is_killed *Vm_in_lockstep_whose_node_is_emptied*' eng/e2e.sh

e2e-vms: ## The scenarios of e2e with protected VMs
	@SCENARIO='*.Scenarios.Vm* -*Alert* -*_with_Debian_*' eng/e2e.sh

.PHONY: e2e-debian e2e-page
e2e-debian: ## ... and those with a Debian guest: backups, drains and a standby site
	@SCENARIO='*_with_Debian_*' eng/e2e.sh

e2e-page: ## Use the web page on that cluster in Chromium (needs npm)
	@SCENARIO='*.PageTests.*' eng/e2e.sh

# A second dead node would cost etcd its quorum.
ONE_NODE_LOST = *.NodeLossTests.* *Network_of_the_primary_cut *drained_and_then_switched_off *Deleted_while_its_secondary_is_dead \
	*_whose_node_is_killed* *Claim_whose_primary_is_killed* *_loses_its_network *_loses_only_the_cluster_network *_loses_its_node \
	*.TwoServerTests.*

.PHONY: e2e-stacked
e2e-stacked: ## The scenarios of e2e that lose one node, which also runs etcd and an API server
	@COLO_STACKED=1 SCENARIO='$(or $(SCENARIO),$(ONE_NODE_LOST))' eng/e2e.sh

.PHONY: e2e-machine cgroup2
e2e-machine: ## Upgrade, reboot and cut the power of a node that has its own kernel, systemd, cgroup v2 and KVM
	@COLO_MACHINE=node3 eng/e2e.sh

cgroup2: ## Start, freeze and kill a node of that cluster on an emulated host with cgroup v2 (root)
	@tests/machine/cluster.sh

e2e-kubevirt: ## Run real KubeVirt on that cluster (root; needs KUBEVIRT=FOLDER)
	@eng/e2e-kubevirt.sh

bench: build ## Compare the speed with QEMU, nbdkit and the local disk (claims need root)
	@eng/deps.sh bench
	@tests/perf/Colo.Benchmarks/bin/$(CONFIGURATION)/net11.0/Colo.Benchmarks $(BENCH)

crds: build ## Generate the CRDs, their copies in the chart and docs/api*.md from src/Colo.Contracts
	@src/Colo.Operator/bin/$(CONFIGURATION)/net11.0/colo-operator crd >crds/colo.dev_replicatedvolumes.yaml
	@src/Colo.Operator/bin/$(CONFIGURATION)/net11.0/colo-operator crd --markdown >docs/api.md
	@src/Colo.Operator/bin/$(CONFIGURATION)/net11.0/colo-operator crd --vm >crds/colo.dev_protectedvirtualmachines.yaml
	@src/Colo.Operator/bin/$(CONFIGURATION)/net11.0/colo-operator crd --vm --markdown >docs/api-vm.md
	@src/Colo.Operator/bin/$(CONFIGURATION)/net11.0/colo-operator crd --snapshot >crds/colo.dev_replicatedvolumesnapshots.yaml
	@src/Colo.Operator/bin/$(CONFIGURATION)/net11.0/colo-operator crd --snapshot --markdown >docs/api-snapshot.md
	@src/Colo.Operator/bin/$(CONFIGURATION)/net11.0/colo-operator crd --standby >crds/colo.dev_standbys.yaml
	@src/Colo.Operator/bin/$(CONFIGURATION)/net11.0/colo-operator crd --standby --markdown >docs/api-standby.md
	@cp crds/colo.dev_*.yaml charts/colo-operator/files/crds/

.PHONY: reference docs docs-serve
reference: build ## Generate docs/reference from the programs and the chart
	@COLO_WRITE_REFERENCE=1 tests/unit/Colo.Architecture.Tests/bin/$(CONFIGURATION)/net11.0/Colo.Architecture.Tests -noColor -noLogo \
		-class '*ReferenceTests'

docs: ## Build the site in artifacts/docs and check all links (needs npm)
	@eng/docs.sh

docs-serve: ## Serve that site at http://localhost:4173
	@eng/docs.sh serve

format: build ## Format the files that lint checks
	@eng/lint.sh --fix

fuzz: deps build ## Send damaged input to all parsers
	@mkdir -p artifacts/fuzz
	@tests/faults/Colo.Fuzz/bin/$(CONFIGURATION)/net11.0/colo-fuzz --seconds $(FUZZ_SECONDS) --out artifacts/fuzz

simulate: simulate-mixed simulate-moves simulate-snapshots simulate-buffers simulate-loss simulate-unusable simulate-damage simulate-three ## Run 12,200 fixed and 50 random seeds of the fault simulator

simulate-mixed: build ## The seeds of simulate with all kinds of faults
	@$(SIMULATOR) --first $(SEED_FIRST) --seeds $(SEEDS) --coverage
	@$(SIMULATOR) --first 5000 --seeds 200 # sparse disks
	@$(SIMULATOR) --first 10000 --seeds 200 # migrations
	@$(SIMULATOR) --first 30000 --seeds 100 # commits
	@$(SIMULATOR) --first $$(shuf -i 1000000-2000000000 -n 1) --seeds 50

simulate-moves: build ## ... in which copies move, and their number changes
	@$(SIMULATOR) --first 20500 --seeds $$(($(SEEDS) / 2))
	@$(SIMULATOR) --first 70000 --seeds $$(($(SEEDS) / 2))
	@$(SIMULATOR) --first 120000 --seeds 50 # a VM in lockstep

simulate-snapshots: build ## ... in which a user takes snapshots, and reverts to one
	@$(SIMULATOR) --first 80000 --seeds $(SEEDS)

simulate-buffers: build ## ... in which checkpoint buffers lose writes
	@$(SIMULATOR) --first 40000 --seeds $(SEEDS)

simulate-loss: build ## ... in which one disk loses its cache
	@$(SIMULATOR) --first 50000 --seeds $$((3 * $(SEEDS)))
	@$(SIMULATOR) --first 55000 --seeds 300 # sparse disks

simulate-unusable: build ## ... in which the complete copy is unusable for minutes
	@$(SIMULATOR) --first 60000 --seeds $(SEEDS)

simulate-damage: build ## ... in which the copies have checksums, and blocks are damaged silently
	@$(SIMULATOR) --first 90000 --seeds $$(($(SEEDS) / 2))
	@for first in 40 30000 40000 50000; do $(SIMULATOR) --first $$first --seeds $$(($(SEEDS) / 10)) --checksums || exit; done

simulate-three: build ## ... with three copies, from each of these ranges
	@for first in 00000 10000 20000 30000 40000 50000 60000 70000 80000 90000; do \
		$(SIMULATOR) --first 30$$first --seeds $$(($(SEEDS) / 4)) || exit; \
	done

chaos: deps build ## Kill, freeze and isolate real processes under load (root)
	@tests/faults/Colo.Chaos/bin/$(CONFIGURATION)/net11.0/colo-chaos --rounds $(ROUNDS) --replicas $(REPLICAS) $(if $(SEED),--seed $(SEED))
ifeq ($(REPLICAS),2)
	@COLO_KILL_ROUNDS=$(ROUNDS) COLO_SEED=$(SEED) tests/integration/Colo.EndToEnd.Tests/bin/$(CONFIGURATION)/net11.0/Colo.EndToEnd.Tests \
		-noColor -noLogo -class '*SigkillRoundsTests'
endif

.PHONY: standby
standby: deps build ## Kill at 50 random steps while a standby applies backups and is promoted
	@eng/kube.sh >/dev/null
	@COLO_KILL_ROUNDS=50 COLO_SEED=$(SEED) COLO_SECONDS_PER_TEST=3000 \
		tests/integration/Colo.Operator.Tests/bin/$(CONFIGURATION)/net11.0/Colo.Operator.Tests -noColor -noLogo -class '*StandbyKillTests'

.PHONY: pauses deaths lossy load
pauses: deps build ## Measure the pause when a node dies with its etcd member and API server (root)
	@$(STACKED_CLUSTER) pauses $(STACKED)

deaths: deps build ## Kill a random node of that cluster 30 times under writers (root)
	@$(STACKED_CLUSTER) deaths $(STACKED)

lossy: deps build ## Run that cluster for 10 minutes with packet loss and slow API servers (root)
	@$(STACKED_CLUSTER) lossy $(STACKED)

load: deps build ## Run the benchmark's jobs on that cluster for 10 minutes, and count needless failovers (root)
	@eng/deps.sh bench
	@$(STACKED_CLUSTER) load $(STACKED)

memory: build ## Use claims on an emulated node: without free memory, and on an old kernel (root)
	@eng/deps.sh memory
	@INSTRUCTION_SET=x86-64-v3 eng/precompile.sh # QEMU emulates no newer processor
	@DOTNET_ROOT=$$PWD/artifacts/runtime tests/integration/Colo.CsiNode.Tests/bin/$(CONFIGURATION)/net11.0/Colo.CsiNode.Tests \
		-noColor -noLogo -showLiveOutput -explicit only

upgrade: deps build ## Let this version adopt the volumes of the previous release, and run beside it
	@eng/upgrade.sh $(FROM)

kubevirt: ## Check the documented VirtualMachine against KubeVirt's API (needs npm)
	@eng/kubevirt.sh

scale: deps build ## Run the operator with 2,000 volumes on 200 simulated nodes
	@tests/perf/Colo.Scale/bin/$(CONFIGURATION)/net11.0/colo-scale $(SCALE)

powercut: deps build ## Replay power cuts of two or three agents and check the disks
	@COLO_POWERCUT_EVERY=1 COLO_POWERCUT_POINTS=$(POINTS) tests/faults/Colo.PowerCut.Tests/bin/$(CONFIGURATION)/net11.0/Colo.PowerCut.Tests -noColor -noLogo \
		-showLiveOutput -class '*PowerCutTests' $(if $(filter 3,$(REPLICAS)),-trait,-trait-) Copies=3

stages: deps build ## Interrupt the mount of a claim at each of its requests (root)
	@COLO_EVERY_REQUEST=1 tests/integration/Colo.CsiNode.Tests/bin/$(CONFIGURATION)/net11.0/Colo.CsiNode.Tests \
		-noColor -noLogo -class '*FaultAtEachRequestTests'

.PHONY: locks release release-check
locks: ## Update the NuGet lock files after a change of packages, projects or the version
	@dotnet restore ColoOperator.sln --force-evaluate -p:RestoreLockedMode=false -v quiet

release: ## Build the images, chart and archives for amd64 and arm64 (root; RELEASING.md)
	@eng/release.sh $(STAGES)

release-check: ## Use the files of the release outside the checkout (root)
	@eng/release/check.sh $(CHECKS)

images: ## Build the same images with Docker
	@eng/images.sh

manifests: ## Generate config/ and the chart's copy of the CRD
	@eng/manifests.sh

clean: ## Remove the build output
	@rm -rf artifacts src/*/bin src/*/obj tests/*/*/bin tests/*/*/obj
