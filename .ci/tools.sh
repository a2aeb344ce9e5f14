# shellcheck shell=bash
# Finds or installs the programs that the stages need. Source it from the root of the checkout.

# Tools that no system package has are installed here.
TOOLS=$PWD/target/tools
case ${CI:-} in
  '' | 0 | false) may_sudo='' ;;
  *) may_sudo=yes ;;
esac

run() {
  printf '\n==> [%d s] %s\n' "$SECONDS" "$*" >&2
  "$@"
}

fail() {
  printf '%s\n' "$1" >&2
  exit 1
}

has() {
  case $1 in
    python3-venv) python3 -c 'import ensurepip' ;;
    *) command -v "$1" ;;
  esac >/dev/null 2>&1
}

# Takes a cargo command and the rustup component that has it.
need_component() {
  cargo "$1" --version >/dev/null 2>&1 && return
  has rustup || fail "cargo $1 is missing; install the component $2 of your Rust toolchain"
  run rustup component add "$2"
}

# Installs those of the named programs that are missing, from Debian's packages.
need() {
  local missing=() as_root='' name pause
  for name; do
    has "$name" && continue
    case $name in
      chromedriver) missing+=(chromium-driver) ;;
      javac) missing+=(openjdk-25-jdk-headless) ;;
      mvn) missing+=(maven) ;;
      ps) missing+=(procps) ;;
      *) missing+=("$name") ;;
    esac
  done
  ((${#missing[@]})) || return 0
  has apt-get || fail "missing: ${missing[*]}; install them with your package manager"
  if ((EUID != 0)); then
    [[ -n $may_sudo ]] || fail "missing: ${missing[*]}; install them, or add --install to use sudo"
    as_root=sudo
  fi
  # A mirror can be away for a moment. An update can also fail for a source that is not needed.
  for pause in 5 30 0; do
    run $as_root apt-get -q update || true
    run $as_root env DEBIAN_FRONTEND=noninteractive apt-get -q -o Acquire::Retries=3 \
      install --yes --no-install-recommends "${missing[@]}" && return
    sleep "$pause"
  done
  fail "apt-get could not install ${missing[*]}; see its error above, and run this again"
}

# Puts a program on the PATH. If it is missing, it comes from conda-forge's package of that name, or
# else from the command that follows, which installs it in $TOOLS/NAME/bin.
need_tool() {
  PATH=$PATH:$TOOLS/$1/bin
  has "$1" && return
  has micromamba && run micromamba create --quiet --yes -p "$TOOLS/$1" -c conda-forge "$1" && return
  run "${@:2}"
}

need_go() {
  need_tool go fail 'missing: go; install Go 1.27'
}
