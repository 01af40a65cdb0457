"""With `ozone.om.enable.filesystem.paths`, LEGACY buckets have directories, too."""

import directories


class Aliases(directories.Aliases):
    layout = "LEGACY"


class DirectoryMetadata(directories.DirectoryMetadata):
    layout = "LEGACY"
