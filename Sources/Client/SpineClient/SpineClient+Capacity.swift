import WireProtocol

extension SpineClient {
    /// - Parameter targetPercent: 0 for the server's default.
    /// - Returns: nil if the server is etcd, or a release without this method.
    package func capacity(targetPercent: UInt32) async throws(SpineError)
        -> Spine_V1_CapacityResponse?
    {
        var request = Spine_V1_CapacityRequest()
        request.targetPercent = targetPercent
        return try await callWhereImplemented(
            MethodPath.Capacity.get, request, Spine_V1_CapacityResponse.self)
    }
}
