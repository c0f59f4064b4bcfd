import struct Foundation.Data
import SwiftProtobuf
import WireProtocol

/// `spine.v1.Settings`.
extension SpineClient {
    package func clusterSettings() async throws(SpineError) -> Spine_V1_SettingsResponse {
        try await callSettings(MethodPath.Settings.get, Spine_V1_GetSettingsRequest())
    }

    package func setClusterSetting(_ name: String, to value: String, force: Bool = false)
        async throws(SpineError)
        -> Spine_V1_SettingsResponse
    {
        var request = Spine_V1_SetSettingRequest()
        (request.name, request.value, request.force) = (name, value, force)
        return try await callSettings(MethodPath.Settings.set, request)
    }

    package func restoreClusterSettings(_ text: String) async throws(SpineError)
        -> Spine_V1_SettingsResponse
    {
        var request = Spine_V1_RestoreSettingsRequest()
        request.settings = Data(text.utf8)
        return try await callSettings(MethodPath.Settings.restore, request)
    }

    package func loadRules(base: String) async throws(SpineError) -> Spine_V1_LoadRules {
        var request = Spine_V1_GetLoadRulesRequest()
        request.base = base
        return try await call(
            MethodPath.Settings.getLoadRules, request, Spine_V1_LoadRules.self,
            repetition: .harmless)
    }

    private func callSettings(_ path: String, _ request: some SwiftProtobuf.Message)
        async throws(SpineError) -> Spine_V1_SettingsResponse
    {
        try await call(path, request, Spine_V1_SettingsResponse.self, repetition: .harmless)
    }
}
