# The protocol as Promela models, searched by SPIN (docs/design/verification.md, "The model").
foreach(model ballot deadlock delegation election groups locks lease rebuild transfer view)
  add_program_test(NAME model.${model} TIER full LABELS model TIMEOUT 1800 COST 100
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/check.py ${model})
endforeach()
