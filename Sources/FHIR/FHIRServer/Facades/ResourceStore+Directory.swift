import FHIRDatabase

extension ResourceStore {
    package var directoryReader: DirectoryReader { service.db.directoryReader }
}
