"""The two promises of CONTRIBUTING.md: what released commits have stored still opens, and what was written against them still works."""
