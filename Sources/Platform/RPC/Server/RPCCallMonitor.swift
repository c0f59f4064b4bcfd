import Telemetry

/// Logs and traces the calls of a server. Both methods run on the call's event loop.
package protocol RPCCallMonitor: Sendable {
    /// - Returns: nil to leave the call alone.
    func began(_ call: RPCCallContext) -> RequestTrace?
    /// Called once for each call that has a trace.
    func ended(_ call: RPCCallContext, _ trace: RequestTrace, _ status: RPCStatus, isStream: Bool)
}

extension ServerConnection {
    func report(_ call: RPCCallContext, _ status: RPCStatus) {
        guard let trace = call.trace else { return }
        let isStream = if case .unary = call.method { false } else { true }
        settings.monitor?.ended(call, trace, status, isStream: isStream)
    }
}
