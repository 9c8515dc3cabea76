# Builds and tests the files of a release. The Makefile at the repository's root includes this file.

PACKAGING := crates/billing-server/packaging
# The targets here take the binaries from PROGRAMS, and build only the default. Because the profile-guided
# build is long, it is the default only of the files that users run in production.
ifndef PROGRAMS
  PROGRAMS := target/release
  BUILD_PROGRAMS := build
  ifneq ($(filter deb dist image,$(MAKECMDGOALS)),)
    ifneq ($(shell $(PACKAGING)/llvm-profdata --version 2>/dev/null),)
      PROGRAMS := target/profiled/release
      BUILD_PROGRAMS := profiled
    else
      $(warning billingd is built without a profile, because no llvm-profdata fits rustc: rustup component add llvm-tools)
    endif
  endif
endif
WHEEL_VERSION = $(shell sed -n 's/^version = "\(.*\)"/\1/p' proto/python/pyproject.toml)
NPM_VERSION = $(shell sed -n 's/^  "version": "\(.*\)",/\1/p' proto/typescript/package.json)
JAR_VERSION = $(shell sed -n 's|.*<version>\(.*\)</version>.*|\1|p' proto/java/pom.xml | head -n 1)
# A command that fails unless a client has the programs' version. Arguments: its manifest, and its version.
check_version = [ '$(2)' = '$(VERSION)' ] || { echo '$(1) has the version $(2), and must have $(VERSION)' >&2; exit 1; }
# An image's tag cannot contain the + of a local version.
IMAGE = billingd:$(subst +,-,$(VERSION))
# The files of a release, by the target that builds each.
ASSETS ?= dist deb wheel npm jar image $(if $(wildcard $(FILE_billingd-bin)),billingd-bin)
FILE_dist = target/dist/billingd-$(VERSION)-$(shell uname -m)-linux.tar.gz
FILE_deb = target/deb/billingd_$(VERSION)_$(shell dpkg --print-architecture).deb
FILE_wheel = target/wheel/billingd-$(VERSION)-py3-none-any.whl
FILE_npm = target/npm/billingd-$(VERSION).tgz
FILE_jar = target/jar/billingd-$(VERSION).jar
FILE_billingd-bin = target/billingd-bin/billingd?bin-$(VERSION)-*
FILE_image = target/image/billingd-$(VERSION)-$(shell uname -m)-image.tar.gz
# billingd-bin is built for these of linux-x64, linux-arm64 and darwin-arm64. The default is this machine's.
# `host` packs the PROGRAMS instead, which run only with this machine's C library.
PLATFORMS = $(shell uname -sm | sed 's/Linux /linux-/; s/Darwin /darwin-/; s/x86_64/x64/; s/aarch64/arm64/')
BIN_PROFILE = release

.PHONY: profiled profdata deb dist wheel npm billingd-bin jar client-versions image image-files release-check checksums \
	test-release test-install test-billingd-bin

##@ Releases
profiled: profdata bench-programs ## the programs in target/profiled/release, with a billingd that is built, put under load, and built again by what ran
	CARGO='$(CARGO)' $(PACKAGING)/build-profiled

# Fails before the long builds if the tool is missing.
profdata:
	@$(PACKAGING)/llvm-profdata --version >/dev/null

deb: $(BUILD_PROGRAMS) ## a Debian package in target/deb (PROGRAMS=target/release packs those of `make build`; VERSION=0.9.0+local1)
	@$(PACKAGING)/deb/build '$(PROGRAMS)' '$(VERSION)' target/deb

dist: $(BUILD_PROGRAMS) ## an archive in target/dist: stripped programs, manual pages, the manual, protos and licence notices (PROGRAMS and VERSION as for deb)
	@$(PACKAGING)/archive '$(PROGRAMS)' '$(VERSION)' target/dist

wheel: client-versions ## the Python client's wheel in target/wheel; its version must be VERSION
	python3 -m venv target/tools/wheel
	target/tools/wheel/bin/pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir target/wheel ./proto/python

npm: client-versions ## the TypeScript client's packed file in target/npm
	mkdir -p target/npm
	npm pack --loglevel warn --pack-destination target/npm ./proto/typescript

billingd-bin: $(if $(filter host,$(PLATFORMS)),$(BUILD_PROGRAMS)) ## billingd and billingctl as a wheel and an npm file in target/billingd-bin; needs rustup's target (PLATFORMS='linux-x64 linux-arm64', or host; BIN_PROFILE=dev skips the optimizer)
	@for platform in $(PLATFORMS); do $(PACKAGING)/billingd-bin/build "$$platform" '$(VERSION)' '$(BIN_PROFILE)' '$(PROGRAMS)' || exit; done

jar: client-versions $(JAR) ## the Java client's jar in target/jar; needs Debian's Maven packages
	install -D -m 0644 $(JAR) $(FILE_jar)

client-versions:
	@$(call check_version,proto/python/pyproject.toml,$(WHEEL_VERSION))
	@$(call check_version,proto/typescript/package.json,$(NPM_VERSION))
	@$(call check_version,proto/java/pom.xml,$(JAR_VERSION))

image: image-files ## the container image billingd:VERSION, also saved in target/image; needs Docker with BuildKit (PROGRAMS and VERSION as for deb)
	docker build --file $(PACKAGING)/container/Containerfile --tag '$(IMAGE)' \
	--build-context programs=target/image/programs --build-context notices=target/image/notices .
	docker run --rm --network none '$(IMAGE)' billingd --version
	set -o pipefail; docker save '$(IMAGE)' | gzip -n >'$(FILE_image).partial'
	mv '$(FILE_image).partial' '$(FILE_image)'

# NOTICES names the licence notices of programs that were built elsewhere.
image-files: $(BUILD_PROGRAMS)
	rm -rf target/image/programs
	mkdir -p target/image/programs target/image/notices
	for program in billingd billingctl billing-worker billing-sandbox; do \
	strip -o target/image/programs/$$program '$(PROGRAMS)'/$$program || exit; done
	$(if $(NOTICES),cat '$(NOTICES)',$(PACKAGING)/third-party-licenses) >target/image/notices/THIRD-PARTY-LICENSES

release-check: client-versions ## fails unless TAG=v0.9.0 and the clients have the programs' version
	@[ "$$TAG" = 'v$(VERSION)' ] || { echo "the tag is '$$TAG', and must be v$(VERSION)" >&2; exit 1; }

checksums: ## copies this version's archive, package, clients and image to target/assets, and writes SHA256SUMS there (ASSETS='dist deb wheel' chooses)
	rm -rf target/assets
	mkdir -p target/assets
	install -m 644 $(foreach asset,$(ASSETS),$(or $(FILE_$(asset)),$(error ASSETS has the unknown name $(asset)))) target/assets
	cd target/assets && sums=$$(sha256sum -- *) && echo "$$sums" | tee SHA256SUMS

test-release: build ## with a release build of billingd: a node whose state differs from the majority's must exit
	TESTED_BILLINGD=target/release/billingd $(TEST) --workspace --test process -- --include-ignored divergence::

# It names the tools that are missing.
test-install: target/tools/python/installed target/tools/page/installed $(BUILD_PROGRAMS) ## follow the install page on empty machines, and lose, replace and upgrade them during a charge run; needs root (ARGS=--help)
	@tests/install/run.py '$(PROGRAMS)' $(ARGS)
	@$(if $(ARGS),:,target/tools/python/bin/python -B tests/install/own_charge.py '$(PROGRAMS)')

test-billingd-bin: wheel npm billingd-bin ## install those files without Rust, and charge in Python and TypeScript; linux-arm64 runs under qemu-user (PLATFORMS and BIN_PROFILE as for billingd-bin)
	python3 -B tests/install/billingd_bin_tags.py
	python3 -B tests/install/billingd_bin.py '$(VERSION)' $(PLATFORMS)
