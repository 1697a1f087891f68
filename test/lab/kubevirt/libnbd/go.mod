module libguestfs.org/libnbd

go 1.27.0
