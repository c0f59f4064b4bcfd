import AccessModel
import FHIRDatabase

/// Everything that a client can ask for. A request that is none of these is denied.
enum FHIRInteraction: String, CaseIterable, Sendable {
    case capabilities
    case smartConfiguration = "smart-configuration"
    case read, vread, create, update, patch, delete, bundle
    case instanceHistory = "history-instance"
    case typeHistory = "history-type"
    case systemHistory = "history-system"
    case typeSearch = "search-type"
    case systemSearch = "search-system"
    case validate = "$validate"
    case everything = "$everything"
    case lastN = "$lastn"
    case match = "$match"
    case merge = "$merge"
    case unmerge = "$unmerge"
    case mergeReview = "$merge-review"
    case mergeReviewed = "$merge-reviewed"
    case document = "$document"
    case content = "$content"
    case meta = "$meta"
    case metaAdd = "$meta-add"
    case metaDelete = "$meta-delete"
    case expand = "$expand"
    case validateCode = "$validate-code"
    case lookup = "$lookup"
    case subsumes = "$subsumes"
    case translate = "$translate"
    case subscriptionStatus = "$status"
    case reindex = "$reindex"
    case expunge = "$expunge"
    case unprotect = "$unprotect"
    case auditLog = "$log"
    case export = "$export"
    case exportStatus = "$export-poll-status"
    case exportFile = "$export-file"
    case viewRun = "$sql-run"
    case viewExport = "$sql-export"
    case viewExportResult = "$sql-export-result"
    case viewExportFile = "$sql-export-file"
}

extension FHIRRequest {
    var interaction: FHIRInteraction? {
        switch route {
        case .metadata: .capabilities
        case .smartConfiguration: .smartConfiguration
        case .base: method == .post ? .bundle : .systemSearch
        case .search(let scope), .compartment(let scope):
            scope.type == nil ? .systemSearch : .typeSearch
        case .history(let type, let id):
            id != nil ? .instanceHistory : type != nil ? .typeHistory : .systemHistory
        case .version: .vread
        case .operation(FHIROperation.hapiUnmerge, _, _, _): .unmerge
        case .operation(let name, _, _, _): FHIRInteraction(rawValue: "$" + name)
        case .type, .instance:
            switch method {
            case .get: route.id == nil ? .typeSearch : .read
            case .post: .create
            case .put: .update
            case .patch: .patch
            case .delete: .delete
            }
        }
    }

    /// docs/reference/fhir-access.md has this table.
    var requirement: AccessRequirement? {
        guard let interaction else { return nil }
        let (type, isInstance) = (route.resourceType, route.id != nil)
        // The outcome of a conditional interaction reveals the result of its search.
        let conditional: SMARTPermissions = isInstance ? [] : .search
        switch interaction {
        case .capabilities, .smartConfiguration: return .isPublic
        case .bundle: return .perEntry
        case .read, .vread, .instanceHistory, .document, .content:
            return .some(.read, of: type)
        case .typeSearch, .systemSearch, .typeHistory, .systemHistory, .everything, .lastN, .match:
            return .some(.search, of: type)
        case .create:
            let hasCriteria = ifNoneExist != nil || query.contains(where: \.isCreateCriterion)
            return .some(hasCriteria ? [.create, .search] : .create, of: type)
        case .update: return .some(conditional.union(.update), of: type)
        case .delete: return .some(conditional.union(.delete), of: type)
        // A patch can test the stored content, and its response shows it.
        case .patch, .metaAdd, .metaDelete:
            return .some(conditional.union([.read, .update]), of: type)
        // A merge opens each record to those who may read the other.
        case .merge, .unmerge: return .all([.read, .update], of: type)
        // The list names records of any type.
        case .mergeReview: return .all([.read, .search], of: nil)
        case .mergeReviewed: return .all([.read, .search, .update], of: nil)
        case .meta, .subscriptionStatus: return .some(isInstance ? .read : .search, of: type)
        case .validate: return isInstance ? .some(.read, of: type) : .anyScope
        // These find definitions by URL, among all that are stored.
        case .expand, .validateCode, .lookup, .subsumes, .translate: return .all(.read, of: type)
        case .reindex: return .all(method == .post ? .update : .search, of: nil)
        case .expunge: return .expunge
        case .unprotect: return .all([.read, .update], of: type)
        case .auditLog: return .auditLog
        case .export: return .some(.search, of: isInstance ? type : nil)
        case .exportStatus, .exportFile, .viewRun, .viewExport, .viewExportResult, .viewExportFile:
            return .some(.search, of: nil)
        }
    }

    /// Whether it can change resources or the index. An export only reads. A bundle is as its entries are.
    var isWrite: Bool {
        switch interaction {
        case .create, .update, .patch, .delete, .metaAdd, .metaDelete, .expunge, .mergeReviewed,
            .unprotect:
            true
        case .merge, .unmerge: (try? MergeParameters(OperationCall(self)))?.isPreview != true
        case .reindex: method == .post
        default: false
        }
    }
}

extension FHIRAccess {
    /// Throws 403 unless the scopes meet the request's requirement.
    func authorize(_ request: FHIRRequest) throws(FHIRFailure) {
        guard !grant.isUnrestricted else { return }
        do throws(FHIRFailure) {
            guard let requirement = request.requirement else {
                throw .insufficientScope(
                    "No scope allows this request, because its method and path are not a FHIR interaction. GET metadata lists them"
                )
            }
            try require(requirement)
        } catch {
            var failure = error
            if let type = request.route.resourceType, let id = request.route.id {
                failure.deniedResource = "\(type)/\(id)"
            }
            throw failure
        }
    }

}
