import Testing

/// Tests of other suites that assume neither one store nor one sequence of version ids, on a partitioned base.
@Suite struct PartitionedSuiteTests {
    @Test func access() async throws {
        try await TestPartitions.$count.withValue(4) {
            try await AccessRouteTests().filtersOfAScopeAreEnforcedOrGrantNothing()
            try await AuditEventTests().aReadThatCannotBeRecordedIsWithheld()
            try await ConfinementTests().definitionsApplyToConfinedCallersToo()
            try await ConfinementTests().exportsAreConfinedAndPrivate(isIndexed: true)
            try await ConfinementTests().referentialIntegrityNamesNoHiddenResource()
            try await ConfinementTests().writesCannotCrossTheCompartmentsBorder()
            try await PatientRecordTests().aPatientCannotWriteTheirWayIntoAnotherRecord()
            try await PatientRecordTests().aRequestIsAuditedUnderThePatientsThatItAsksAbout()
            try await PatientWriteTests().newReferencesStayInTheCompartment(checksReferences: true)
        }
    }

    @Test func pds() async throws {
        try await TestPartitions.$count.withValue(4) {
            try await MergedPatientTests().pdsFollowsAMerge()
            try await MergedPatientTests().summariesAndOptOutsFollowAMerge(layout: .separate)
            try await PrescriptionIdentityTests().prescriptionsFollowANewNomination(
                layout: .separate)
            try await RecoveryHoldTests().deathsAndMergesHoldInEveryService(layout: .shared)
        }
    }

    @Test func searchesAndOperations() async throws {
        try await TestPartitions.$count.withValue(4) {
            try await BundleChainTests().referencesResolveInTheBundle(isIndexed: true)
            try await ClinicalOperationTests().aDocumentHasTheVersionThatItNames()
            try await ClinicalOperationTests().lastNKeepsTheNewestOfEachSubjectAndCode()
            try await ExportTests().levelsAndFiltersSelectResources(isIndexed: true)
            try await ExportConsistencyTests().aDownloadResumesAtEachCheckpoint(path: "$export?")
            try await PatientMatchTests().grades(isIndexed: true)
            try await PatientRecordTests().searchesFollowAnNHSNumber(isIndexed: false)
            try await UniqueParameterTests().aCombinationInHAPIsForm()
        }
    }
}
