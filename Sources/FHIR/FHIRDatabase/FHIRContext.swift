import FHIRSearch
import NIOCore
import ResourceLimits
import Telemetry

/// What the layers below a handler know of the request that the current task serves. It is the request's only
/// task-local value. A part of the request that needs other values runs in a changed copy.
package final class FHIRContext: Sendable {
    package struct Values: Sendable {
        package var trace: RequestTrace?
        /// nil unless the process runs `RequestArrival.watchForStalls`.
        package var arrival: RequestArrival?
        /// Of the request's connection.
        package var loop: (any EventLoop)?
        /// nil until the request has been admitted.
        package var caller: FHIRCaller?
        /// nil unless the request shares its parsed resources among all its views.
        package var parsed: ParsedResources?
        /// Set for a part of the request that only reads.
        package var reads: RequestReads?
        /// The views only feed a write, whose commit checks what they have read.
        var isRechecking: Bool = false
        /// False for streams, and for operations that must not stop between their writes.
        package var hasWorkLimit: Bool = true
        var ticket: CriteriaQueue.Ticket?
        /// Keeps what the reads of this part of the request return.
        package var memory: MemoryCharge?

        package var account: RequestAccount? { memory?.account }
    }

    /// nil in most background work, such as the indexer.
    @TaskLocal package static var current: FHIRContext?

    package let values: Values

    /// A changed copy of the current context.
    package init(_ change: (inout Values) -> Void) {
        var values: Values = Self.current?.values ?? Values()
        change(&values)
        self.values = values
    }

    package func run<Value>(_ body: () async throws -> Value) async rethrows -> Value {
        try await Self.$current.withValue(self, operation: body)
    }
}

extension RequestTrace {
    package static var current: RequestTrace? { FHIRContext.current?.values.trace }
}

extension RequestAccount {
    package static var current: RequestAccount? { FHIRContext.current?.values.account }
}

extension FHIRContext {
    /// Whether this task runs on its connection's event loop, which a request with much to parse has left.
    package static var isOnLoop: Bool { current?.values.loop?.inEventLoop == true }
}
