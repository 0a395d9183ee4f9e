# What tests have measured and counted, from the log of ctest, which shows nothing of those that
# pass: lines with "figure: ", and of the simulations how much they did and what they never reached.

/^[0-9]+\/[0-9]+ Test: / { test = $3 }

sub(/.*figure: /, "") && !seen[$0]++ { print test ": " $0 }

test ~ /^sim\.(seeds|long_histories|ace)/ && /^[0-9]+ runs, |sequences/ { print test ": " $0 }
test == "sim.seeds" && /never reached$/ { sub(/^ *0 +/, ""); print test ": " $0 }

# lock.service only repeats the first of these seeds.
test ~ /^lock\.seeds/ {
  if (/^[0-9]+ seeds, [0-9.]+ simulated hours$/) {
    seeds += $1
    hours += $3
  } else if (/^ +[0-9]+  [a-z]/) {
    times = $1
    sub(/^ +[0-9]+  /, "")
    sub(/  <- never reached$/, "")
    taken[$0] += times
  }
}

END {
  if (!seeds) exit
  for (path in taken) {
    ++paths
    if (taken[path]) ++reached; else print "lock.seeds: " path "  <- never reached"
  }
  printf "lock.seeds: %d seeds, %.1f simulated hours, %d of %d rare paths\n", seeds, hours, reached, paths
}
