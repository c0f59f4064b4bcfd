import NIOHTTP1

/// One notification.
package struct HookRequest: Sendable {
    package var method: HTTPMethod
    package var endpoint: Endpoint
    package var headers: HTTPHeaders
    package var body: [UInt8]
}

/// Why a notification got no response.
package struct HookError: Error, Sendable {
    package var cause: String

    package init(_ cause: String) { self.cause = cause }
}

/// Sends notifications. It never follows a redirect or uses a proxy.
package protocol HookClient: Sendable {
    /// - Returns: the response's status code.
    func send(_ request: HookRequest) async throws(HookError) -> Int
}
