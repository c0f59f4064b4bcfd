import FHIRCore
import FHIRDatabase
import JSON

extension FHIRService {
    /// Performs the request. One that only reads and may take long is cancelled when its client disconnects; one
    /// that writes always runs to its end.
    func perform(
        _ request: FHIRRequest, from client: any FHIRConnection
    ) async throws(FHIRFailure) -> FHIRAnswer {
        guard request.isLongRead else { return try await perform(request) }
        let result = await client.whileConnected {
            () -> Result<FHIRAnswer, FHIRFailure> in
            do throws(FHIRFailure) {
                return .success(try await perform(request))
            } catch {
                return .failure(error)
            }
        }
        return try result.get()
    }
}

extension FHIRRequest {
    /// A search, a history, or a bundle of GET requests.
    fileprivate var isLongRead: Bool {
        switch route {
        case .search, .compartment, .history: return true
        case .type, .operation: return method == .get
        case .base where method == .get: return true
        case .base:
            guard case .json(let bundle) = body, let entries = bundle["entry"]?.array else {
                return false
            }
            return entries.allSatisfy { $0["request"]?["method"]?.string == "GET" }
        case .metadata, .smartConfiguration, .instance, .version: return false
        }
    }
}
