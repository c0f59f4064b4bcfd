import Primitives
import RecordStore
import StoreAPI

extension Node {
    /// Throws if this member has no key, although its copy of the setting `encryption` is on.
    package func requireKey() throws {
        guard context.configuration.refusesEncryptedCluster,
            let system = context.stores[.system], system.trust == .trusted,
            try ClusterSettings(reading: try system.makeReader()).isEncrypted
        else { return }
        throw ConfigurationError.lacksKey
    }
}

extension NodeConfiguration {
    package var refusesEncryptedCluster: Bool { encryption == nil && !allowsUnencrypted }
}

extension ConfigurationError {
    static var lacksKey: ConfigurationError {
        ConfigurationError(
            "the cluster is encrypted at rest, and this member would store its records in clear text; "
                + "give it --encryption-key-file, or --allow-unencrypted")
    }
}
