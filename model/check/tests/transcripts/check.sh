#!/bin/sh
# Starts `check` for a transcript, as if it were installed, from the folder in PROGRAMS.
#
# trycmd merges the two streams. So this prints standard error last, with `stderr: ` before each
# line, and without the progress lines that any search prints on a slow machine.

# These would change the spelling of suggested commands, the colours and the width of the help.
unset CARGO_PKG_NAME CLICOLOR_FORCE COLUMNS

exec 3>&1
errors=$(PATH="${PROGRAMS:?}:$PATH" check "$@" 2>&1 >&3)
status=$?

if [ -n "$errors" ]; then
  printf '%s\n' "$errors" | sed -e '/^check: so far: /d' -e 's/^/stderr: /'
fi
exit "$status"
