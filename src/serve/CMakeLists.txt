add_layer(serve SOURCES server.cc LINKS base disk diskd format lock lockd net recovery absl::strings)
