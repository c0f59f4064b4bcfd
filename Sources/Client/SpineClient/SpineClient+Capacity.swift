import WireProtocol

extension SpineClient {
    /// - Parameter targetPercent: 0 for the server's default.
    package func capacity(targetPercent: UInt32) async throws(SpineError)
        -> Spine_V1_CapacityResponse
    {
        var request = Spine_V1_CapacityRequest()
        request.targetPercent = targetPercent
        return try await call(
            MethodPath.Capacity.get, request, Spine_V1_CapacityResponse.self, repetition: .harmless)
    }
}
