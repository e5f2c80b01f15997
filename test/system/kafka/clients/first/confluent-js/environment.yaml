channels:
  - conda-forge
dependencies:
  - librdkafka=2.14.1
