import FHIRSearch

/// A facade with the values that each of its requests needs.
final class MountedFacade: Sendable {
    let facade: any FHIRFacade
    let mount: String
    let mountBytes: [UInt8]
    /// The number of segments of `mount`.
    let depth: Int
    let base: String
    let service: RecordOwner
    let contentType: String

    init(_ facade: any FHIRFacade) {
        (self.facade, mount, base) = (facade, facade.mount, facade.base)
        (service, contentType) = (facade.service, facade.contentType)
        mountBytes = Array(mount.utf8)
        depth = mountBytes.count { $0 == UInt8(ascii: "/") }
    }
}
