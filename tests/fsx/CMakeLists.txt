# Random calls on the contents of one file through real mounts, compared with a model.
add_executable(plumeria-fsx fsx.cc)
target_link_libraries(plumeria-fsx PRIVATE plumeria_options)
add_program_test(NAME fsx
  COMMAND ${CMAKE_COMMAND} -E env PLUMERIA=$<TARGET_FILE:plumeria> PYTHONDONTWRITEBYTECODE=1
    PLUMERIA_FSX=$<TARGET_FILE:plumeria-fsx>
    python3 ${CMAKE_CURRENT_SOURCE_DIR}/fsx_test.py
  VARIANTS release LABELS "e2e;fuse" TIMEOUT 1500 MOUNTS COST 500
  BUILDS plumeria plumeria-fsx)
