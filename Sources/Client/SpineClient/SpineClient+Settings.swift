import struct Foundation.Data
import SwiftProtobuf
import WireProtocol

/// `spine.v1.Settings`. Servers of release 0.3.0 and earlier give a response that is not `supported`.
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
        guard
            let rules = try await callWhereImplemented(
                MethodPath.Settings.getLoadRules, request, Spine_V1_LoadRules.self)
        else {
            throw SpineError(
                code: .refused,
                message: "a first load needs cluster level 4; see `spinectl upgrade status`")
        }
        return rules
    }

    private func callSettings(_ path: String, _ request: some SwiftProtobuf.Message)
        async throws(SpineError) -> Spine_V1_SettingsResponse
    {
        try await callWhereImplemented(path, request, Spine_V1_SettingsResponse.self)
            ?? Spine_V1_SettingsResponse()
    }
}
