import WireProtocol

/// Logs use the same words as responses.
extension NodeError: CustomStringConvertible {
    package var description: String { EtcdError(self).message }
}
