import FHIRDatabase
import NIOHTTP1

/// One notification.
package struct HookRequest: Sendable {
    package var method: HTTPMethod
    package var endpoint: Endpoint
    package var headers: HTTPHeaders
    package var body: [UInt8]
    /// The subscriber's choice, in place of `SubscriptionSettings.requestTimeout`.
    package var timeout: Duration?
    /// In place of `body`, until the content has been fetched.
    var unfetched: DocumentText?
}

/// An endpoint's response. Its body may repeat a patient's data, which neither a Subscription nor the log may hold.
package struct HookResponse: Sendable {
    var status: UInt
    var retryAfter: Duration?

    package init(status: UInt, retryAfter: Duration? = nil) {
        (self.status, self.retryAfter) = (status, retryAfter)
    }
}

/// Why a notification got no response.
package struct HookError: Error, Sendable {
    package var cause: String

    package init(_ cause: String) { self.cause = cause }
}

/// Sends notifications. It never follows a redirect.
package protocol HookClient: Sendable {
    func send(_ request: HookRequest) async throws(HookError) -> HookResponse
}
