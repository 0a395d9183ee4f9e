# The protocol as Promela models, searched by SPIN (docs/design/verification.md, "The model").
foreach(model ballot deadlock delegation election groups locks lease notices rebuild transfer view)
  set(check python3 ${CMAKE_CURRENT_SOURCE_DIR}/check.py ${model})
  add_program_test(NAME model.${model} TIER full LABELS model TIMEOUT 1800 COST 50 COMMAND ${check})
  if(model MATCHES "^(groups|locks|view)$")
    add_program_test(NAME model.${model}.wide PART models LABELS model TIMEOUT 3600
      COMMAND ${CMAKE_COMMAND} -E env PLUMERIA_LONG=1 ${check})
  endif()
endforeach()
