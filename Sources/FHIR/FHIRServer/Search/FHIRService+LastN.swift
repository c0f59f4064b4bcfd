import FHIRDatabase
import FHIRSearch

extension FHIRService {
    /// `Observation/$lastn`: a search that keeps the newest `max` matches of each subject and code.
    func lastN(_ call: OperationCall) async throws(FHIRFailure) -> FHIRAnswer {
        let items = try call.queryItems()
        let given = items.filter { ["max", "_max"].contains($0.name.lowercased()) }
        guard given.isEmpty || given.map(\.name) == ["max"],
            Int(given.first?.value ?? "1") ?? 0 > 0
        else {
            throw FHIRFailure(
                400, .value, "$lastn takes one parameter 'max': a whole number, 1 or more")
        }
        let codes = Set(items.map { String($0.name.prefix { $0 != ":" && $0 != "." }) })
        guard codes.contains("patient") || codes.contains("subject") else {
            throw FHIRFailure(400, .required, "$lastn needs the parameter patient or subject")
        }
        return try await searchset(.lastN, items, call.request)
    }

}
