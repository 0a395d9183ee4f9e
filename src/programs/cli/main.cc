// plumeria: one program, one command for each thing to do.
#include "programs/cli/program.h"

int main(int argc, char** argv) { return plumeria::cli::run_program(argc, argv); }
