# Sourced by ./run, ./test, bench/run and some tools: the Debian packages that the project needs,
# and how to get them. Every name must exist in both Debian 12 and 13.
# shellcheck shell=bash disable=SC2034 # The lists are read by their names, as ${!names}.

packages_build="ccache ninja-build pkgconf git ca-certificates libabsl-dev libasio-dev
  libbenchmark-dev libcli11-dev libgmock-dev libgtest-dev libradospp-dev
  libspdlog-dev libssl-dev libxxhash-dev nlohmann-json3-dev fuse3 procps"
packages_build+=" libavahi-client-dev libmicrohttpd-dev prometheus-cpp-dev"
packages_build+=" clang libbpf-dev" # for the lock hook
# For every tier of ./test.
packages_test="clang-format-19 dpkg-dev e2fsprogs file gcc inotify-tools iproute2 libeatmydata1
  libsqlite3-dev make man-db mount openssl psmisc pyflakes3 python3 rsync shellcheck sqlite3 strace
  tar time util-linux xz-utils"

# For the lints of new code. Debian 12 has it among its security updates.
packages_lint="clang-tidy-22"
# For plumeria-csi, and for the client of its tests.
packages_csi="libgrpc++-dev libprotobuf-dev protobuf-compiler protobuf-compiler-grpc"
packages_csi_client="python3-grpcio python3-protobuf"
# For the cluster of tests/ceph/start.
packages_ceph="ceph-common ceph-mgr ceph-mon ceph-osd procps python3-rados"
# What tools/fetch_conda downloads and unpacks with.
packages_download="bzip2 ca-certificates curl unzip zstd"
# What the programs of tools/fetch_toolchain need besides.
packages_toolchain="binutils libc6-dev libexpat1"
# The switch of tests/partitions.
packages_partitions="nftables"

# For ./test --full: programs that load a mount, and a database that fails over.
packages_full="fio postgresql stress-ng systemd $packages_partitions"
# Stores that are found by name, and exported by NFS.
packages_full+=" avahi-daemon dbus-daemon libnfs-dev nfs-ganesha nfs-ganesha-vfs"
# What looks at the metrics and at the dashboard.
packages_full+=" chromium chromium-driver fonts-dejavu-core prometheus"
# A host with checksums below a scrub, and the guide's encrypted backup.
packages_full+=" age btrfs-progs"
# The other host of tests/on_host.
packages_full+=" xfsprogs"
# Further watchers of -o events.
packages_full+=" nodejs python3-watchdog"
# gio, which moves files to the trash as desktops do.
packages_full+=" libglib2.0-bin"
# For a test with a 32-bit program. Debian has no such package for arm64.
[ "$(uname -m)" != x86_64 ] || packages_full+=" gcc-multilib"

# For the parts of ./test --release, as tests/release_parts names them.
packages_arm64="cpio qemu-system-arm"
packages_clang="clang-22 clang-tidy-22 libclang-rt-22-dev"
packages_containers="systemd-container"
packages_deb="build-essential debhelper lintian systemd"
packages_earlier="libexpected-dev" # Releases up to 1.2 are built with it.
packages_image="buildah"
packages_loads="fio stress-ng"
packages_pods="containerd runc"
packages_spin="spin"
packages_vm="cpio qemu-system-x86"

# For bench/run: its workloads and virtual machine, and the file systems that it compares with.
packages_bench="cpio e2fsprogs git iproute2 make ninja-build postgresql qemu-system-x86
  time"
packages_peers="ceph-fuse ceph-mds netbase nfs-kernel-server"
# For the root of tools/cross_build, which also gets build_libraries for arm64.
packages_cross_arm64="clang g++-aarch64-linux-gnu git ninja-build pkgconf:arm64 curl libexpat1"

# The libraries among packages_build, one on a line.
build_libraries() { grep -o '[^ ]*-dev\b' <<<"$packages_build"; }

# So that ccache knows a file again in another clone.
export CCACHE_BASEDIR=$PWD CCACHE_NOHASHDIR=1

# Runs a command as root. It sees every PLUMERIA_* variable, whoever asks for it.
as_root() {
  local IFS=,
  if [ "$(id -u)" = 0 ]; then
    "$@"
  elif command -v sudo >/dev/null; then
    sudo --preserve-env="${!PLUMERIA_*}" "$@"
  else
    echo "this needs root: $*" >&2
    return 1
  fi
}

# The id of this system, followed by those of the systems from which it is derived.
system_ids() { (. /etc/os-release && echo "${ID:-} ${ID_LIKE:-}") 2>/dev/null; }
has_apt() { [[ $(system_ids) =~ debian|ubuntu ]] && hash apt-get dpkg-query 2>/dev/null; }

# install_with_apt LIST...: installs what is missing of those lists.
install_with_apt() {
  local list names package missing is_updated=""
  for list; do
    names=packages_$list missing=()
    for package in ${!names}; do
      if [ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" != installed ]; then
        missing+=("$package")
      fi
    done
    [ "${#missing[@]}" != 0 ] || continue
    echo "== install ${missing[*]}"
    [ -n "$is_updated" ] || as_root env DEBIAN_FRONTEND=noninteractive apt-get update -qq || return
    is_updated=yes
    if [[ $list =~ ^(build|csi|test)$ ]]; then
      as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
        "${missing[@]}" || return
    else
      as_root tools/install_without_services "${missing[@]}" || return
    fi
  done
}

# describe_packages LIST...: tells the user of another distribution what to install.
describe_packages() {
  local list names
  echo "== this is not Debian: install what is missing of the following yourself"
  for list; do
    names=packages_$list
    [ "$list" != build ] || cat <<END
Programs: GCC 16, CMake 4.4 (or later ones), clang, Ninja, pkg-config, ps, fusermount3.
Libraries, with their headers: Abseil, Asio (standalone), Avahi's client, CLI11, GoogleTest with
  GoogleMock, Google Benchmark, libbpf, libmicrohttpd, nlohmann-json, OpenSSL 3, prometheus-cpp,
  spdlog, xxHash and, for stores on Ceph, librados with its C++ API.
END
    # shellcheck disable=SC2086 # Splitting removes the list's own line breaks.
    echo "Debian's names ($list):" ${!names} | fmt -t -w 100
  done
}

# is_at_least VERSION COMMAND...: whether the first number that the command prints is.
is_at_least() {
  local found
  found=$("${@:2}" 2>/dev/null | grep -oE '[0-9][0-9.]*') || return
  printf '%s\n' "$1" "${found%%$'\n'*}" | sort --version-sort --check=quiet
}
has_toolchain() { is_at_least 16 c++ -dumpversion && is_at_least 4.4 cmake --version; }

# Puts GCC 16 and CMake 4.4 into PATH, unless it has them. Where there are none to fetch, it leaves
# the complaint to CMake.
use_toolchain() {
  ! has_toolchain || return 0
  if has_apt && [ "$(uname -m)" = x86_64 ]; then
    install_with_apt download toolchain || return
    [ -e build/toolchain/bin/c++ ] || echo "== download GCC 16 and CMake 4.4 into build/toolchain"
    tools/fetch_toolchain || return
  fi
  PATH=$PWD/build/toolchain/bin:$PATH
  has_toolchain || echo "== install GCC 16 and CMake 4.4 yourself; conda-forge has both" >&2
}

# install_packages LIST...: installs what is missing of each packages_LIST, and with the list
# `build` calls use_toolchain. Where that cannot be done on another distribution, it says what is
# needed and succeeds: all of it may be there.
install_packages() {
  if ! has_apt; then
    describe_packages "$@"
  elif ! install_with_apt "$@"; then
    [[ $(system_ids) != debian* ]] || return 1
    describe_packages "$@"
  fi
  [[ " $* " != *" build "* ]] || use_toolchain
}

# configure PRESET [OPTION...]: configures build/PRESET, and prints nothing unless that fails.
configure() {
  mkdir -p build
  cmake --preset "$@" >"build/$1.log" 2>&1 && return
  cat "build/$1.log" >&2
  echo "${0##*/}: cannot configure the build; install what is missing above, and try again" >&2
  return 1
}
