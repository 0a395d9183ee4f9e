add_layer(serve
  SOURCES ballot/challenger.cc ballot/electorate.cc ballot/incumbent.cc ballot/voter.cc
    candidate.cc coordinator_finder.cc replayer.cc server.cc vacancy_watch.cc
  LINKS base disk diskd format lock lockd net recovery absl::strings)
