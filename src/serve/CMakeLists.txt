add_layer(serve
  SOURCES candidate.cc coordinator_finder.cc replayer.cc server.cc vacancy_watch.cc
  LINKS base disk diskd format lock lockd net recovery absl::strings)
