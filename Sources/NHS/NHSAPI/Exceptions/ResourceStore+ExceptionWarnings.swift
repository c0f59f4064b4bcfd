import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import RecordModel
import Threading

/// What the other APIs say of exceptions. None of this makes a request fail.
extension ResourceStore {
    /// After this, an update of a patient responds without knowing the prescriptions.
    private static let checkWaitMax = Duration.seconds(2)

    /// For the tracker. It reads nothing. An order without a pharmacy is no fault.
    func exceptionWarnings(for prescriptions: [Prescription], patient: PatientIdentity?) -> [String]
    {
        guard !prescriptions.isEmpty else { return [] }
        let standard: ExceptionStandard = exceptionStandard(in: directoryReader.cached)
        return prescriptions.flatMap { prescription in
            standard.exceptions(of: prescription, patient: patient)
                .filter { $0.kind != .notNominated }.map {
                    "\(prescription.id.text), issue \($0.issue): \($0.message) (\($0.kind.rawValue))"
                }
        }
    }

    /// Lists prescriptions whose release has failed. No change announces some of the causes, such as a revocation.
    func listRefused(_ ids: [PrescriptionID]) async {
        guard clusterLevel >= .six, !ids.isEmpty else { return }
        do { try await ExceptionWriter(self).update(ids) } catch {
            warn("The refusal may not be on the prescriber's list of exceptions until tomorrow")
        }
    }

    /// For a nominated download.
    func exceptionWarnings(ofPharmacy code: String) async -> [EPSWarning] {
        let request = ExceptionRequest(
            .hasRows, keys: ExceptionKey.list(of: code, isAcknowledged: false))
        let list = "GET \(ExceptionsAPI.path)/exceptions?organisation=\(code)"
        guard let replies = try? await request.send(by: serviceCaller) else {
            return [EPSWarning(nil, "This pharmacy's exceptions could not be checked. See \(list)")]
        }
        let text =
            "Prescriptions that this pharmacy holds have exceptions, such as a cancellation. See \(list) before you supply"
        return replies.contains(true) ? [EPSWarning(nil, text)] : []
    }

    /// For an update that has removed a patient's nomination, or has recorded a death.
    func exceptionWarnings(ofPatient number: String) async -> [EPSWarning] {
        let caller: ServiceCaller = serviceCaller
        guard caller.base(of: NHSService.eps) != nil else { return [] }
        let count: JSONValue? = await withTaskGroup(of: JSONValue?.self) { group in
            group.addTask {
                try? await ExceptionRequest(.affected, [.string(number)]).send(by: caller).first
            }
            group.addTask {
                await Ticker.sleep(atLeast: Self.checkWaitMax)
                return .none
            }
            defer { group.cancelAll() }
            return await group.next().flatMap(\.self)
        }
        guard case .number(let digits)? = count else {
            let text =
                "The update is stored, but EPS could not be asked whether it strands prescriptions. Check the patient's open prescriptions"
            return [EPSWarning(nil, text)]
        }
        let text =
            "The update is stored. Open prescriptions of this patient that now reach no pharmacy, or must not be supplied: \(digits). They are on their prescriber's list of exceptions"
        return digits == "0" ? [] : [EPSWarning(nil, text)]
    }
}
