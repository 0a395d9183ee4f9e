/* What headers.py compiles behind each header. ISO C wants a declaration in every file. */
typedef int plumeria_nothing;
