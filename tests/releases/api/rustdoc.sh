#!/bin/sh
# Runs rustdoc for the crates in API_CRATES, and permits its unstable JSON output on a stable toolchain.
# RUSTC_BOOTSTRAP in cargo's own environment would rerun build scripts, and so rebuild the dependencies.
for crate in $API_CRATES; do
    case " $* " in
    *" --crate-name $crate "*) RUSTC_BOOTSTRAP=1 exec rustdoc -Z unstable-options "$@" ;;
    esac
done
