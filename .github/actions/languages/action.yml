name: languages
description: Adds the languages of the judges to Go's image. The scripts of .ci install all else.
runs:
  using: composite
  steps:
    - run: apt-get update -q && apt-get install -q -y --no-install-recommends maven
      shell: bash
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: "25"
    - uses: dtolnay/rust-toolchain@master
      with:
        toolchain: "1.100"
    - uses: actions/setup-python@v6
      with:
        python-version-file: .python-version
