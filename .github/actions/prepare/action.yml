name: Prepare
description: Installs what .ci/run cannot, and restores the build.

outputs:
  is-cached:
    description: Whether the build of this very commit was found.
    value: ${{ steps.build.outputs.cache-hit }}
  cache-key:
    description: The key under which to save the build.
    value: ${{ steps.build.outputs.cache-primary-key }}

runs:
  using: composite
  steps:
    - shell: bash
      # The build and the suites' datanodes need the space of the SDKs. The tests run as root, for loop devices and namespaces.
      run: |
        sudo rm -rf /usr/local/lib/android /usr/share/dotnet
        sudo git config --system --add safe.directory '*'
        rustup toolchain install
    - uses: mamba-org/setup-micromamba@v2
    - id: build
      uses: actions/cache/restore@v4
      with:
        path: |
          ~/.cargo/registry
          ~/.cache/ozonide-ci
        key: build-${{ hashFiles('rust-toolchain.toml', 'Cargo.lock', 'Cargo.toml', 'tools/c*', 'tools/rustc') }}-${{ github.sha }}
        restore-keys: build-${{ hashFiles('rust-toolchain.toml', 'Cargo.lock', 'Cargo.toml', 'tools/c*', 'tools/rustc') }}-
