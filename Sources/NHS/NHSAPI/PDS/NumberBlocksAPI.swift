import AccessModel
import FHIRDatabase
import FHIRServer
import JSON
import NHSRecords

/// The operators' side of PDS, which `spinectl pds block` calls. Each response lists all blocks.
struct NumberBlocksAPI: FHIRFacade {
    let base: String
    let service = NHSService.pds
    let mount = "/personal-demographics/number-blocks"
    let contentType = "application/json"

    func operation(for request: FacadeRequest) throws -> FacadeOperation {
        let path = request.path.filter { !$0.isEmpty }
        let verb: String
        switch (request.method, path.count) {
        case ("GET", 0): verb = "list"
        case ("PUT", 1): verb = "add"
        case ("DELETE", 1): verb = "retire"
        default:
            throw ServiceError(
                .unsupportedService,
                "The operations are GET, PUT /FIRST-LAST and DELETE /FIRST-LAST")
        }
        return FacadeOperation("pds-block-" + verb, isWrite: verb != "list") {
            // Such a caller could give a patient any number at /fhir.
            guard request.grant.allowsAll([.create, .update], of: "Patient") else {
                throw ServiceError(
                    .accessDenied,
                    "Managing blocks needs the scope system/Patient.cu, or write access to keyspace \(base)"
                )
            }
            try request.requireNoQuery(.additionalProperties)
            return { store, body in
                guard body.bytes.isEmpty else {
                    throw ServiceError(.invalidValue, "This request takes no body")
                }
                if let name = path.first {
                    try await Self.change(name, isRetiring: verb == "retire", store)
                }
                let blocks = try await store.read { try NumberBlocks(in: $0) }
                return FacadeResponse(
                    200,
                    [
                        "blocks": .array(
                            blocks.all.map { $0.summary(restoreMark: blocks.restoreMark) })
                    ])
            }
        }
    }

    func response(for error: any Error) -> FacadeResponse {
        ServiceError(error, invalid: .validationError).response(system: DemographicsAPI.codeSystem)
    }

    private static func change(_ name: String, isRetiring: Bool, _ store: ResourceStore)
        async throws
    {
        try await store.transact { () -> Void? in
            let blocks = try await store.read { try NumberBlocks(in: $0) }
            let named = try NumberBlock(name: name, restoreMark: blocks.restoreMark)
            guard let block = try isRetiring ? retired(named, in: blocks) : added(named, to: blocks)
            else { return () }
            if try await store.commit(blocks.saving(block)) != nil { return () }
            return nil
        }
    }

    /// nil if there is nothing to write.
    private static func added(_ block: NumberBlock, to blocks: NumberBlocks) throws(ServiceError)
        -> NumberBlock?
    {
        if let other = blocks.all.first(where: { $0.range.overlaps(block.range) }) {
            let status = other.status(restoreMark: blocks.restoreMark)
            if other.range == block.range, status == .active { return nil }
            throw ServiceError(
                .invalidValue,
                "The block overlaps \(other.name) (\(status)). Assign numbers that no cluster has had",
                status: 409)
        }
        guard blocks.all.count < NumberBlocks.countMax else {
            throw ServiceError(
                .tooManyValues, "A cluster can have at most \(NumberBlocks.countMax) blocks")
        }
        return block
    }

    private static func retired(_ named: NumberBlock, in blocks: NumberBlocks) throws(ServiceError)
        -> NumberBlock?
    {
        guard var block = blocks.all.first(where: { $0.range == named.range }) else {
            throw ServiceError(.notFound, "The block \(named.name) has not been assigned")
        }
        guard !block.isRetired else { return nil }
        block.isRetired = true
        return block
    }
}
