# The protocol as Promela models, searched by SPIN (docs/design/verification.md, "The model").
foreach(model ballot deadlock delegation election groups locks lease rebuild transfer view)
  add_program_test(NAME model.${model} PART models LABELS model TIMEOUT 3600 COST 100
    COMMAND ${CMAKE_COMMAND} -E env PLUMERIA_LONG=1 python3
      ${CMAKE_CURRENT_SOURCE_DIR}/check.py ${model})
endforeach()
